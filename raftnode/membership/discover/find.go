package discover

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// LookupTimeout limits the lookup of one --join entry, including all of its DNS queries. It must be well above
	// the 5 s after which a resolver falls back to its second DNS server.
	LookupTimeout = 15 * time.Second

	// MaxAddresses is the maximum number of addresses that Find returns from all sources together. Exceeding it is
	// an error. It leaves room for a DNS name that lists every node of the largest cluster.
	MaxAddresses = 1024

	// maxErrorsPerSource is the maximum number of errors listed for one source. Further errors are only counted.
	maxErrorsPerSource = 8
)

// Resolver looks up DNS names. It is implemented by *net.Resolver. For the network "ip", LookupNetIP must fail if the
// lookup of either address family fails, as net.Resolver does with StrictErrors.
type Resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
	LookupSRV(ctx context.Context, service, proto, name string) (string, []*net.SRV, error)
}

// systemResolver queries the servers in /etc/resolv.conf. Only the pure Go resolver supports StrictErrors.
var systemResolver Resolver = &net.Resolver{PreferGo: true, StrictErrors: true}

// Finder looks up the addresses of --join. Find is safe for concurrent use.
type Finder struct {
	// Resolver looks up names. If it is nil, the system resolver is used. It must not be changed after the first call
	// to Find.
	Resolver Resolver

	sources []addressSource
}

// An addressSource looks up the addresses of one --join entry, or of a part of one.
type addressSource func(ctx context.Context, r Resolver) lookupResult

// lookupResult is the result of a lookup. The addresses are valid even if there are errors.
type lookupResult struct {
	addresses []string
	errs      []error
}

// Find looks up every --join entry and returns the host:port addresses, sorted and deduplicated. errs describes the
// lookups that failed or did not finish in time; the addresses are complete only if errs is empty. If the lookup of
// an entry finds nothing, the addresses from its previous lookup are returned instead.
//
// Find returns within LookupTimeout, or shortly after ctx is done.
func (f *Finder) Find(ctx context.Context) (addresses []string, errs []error) {
	ctx, cancel := context.WithTimeout(ctx, LookupTimeout)
	defer cancel()
	resolver := f.Resolver
	if resolver == nil {
		resolver = systemResolver
	}
	found := lookupAll(ctx, resolver, f.sources...)
	slices.Sort(found.addresses)
	found.addresses = slices.Compact(found.addresses)
	if n := len(found.addresses); n > MaxAddresses {
		found.addresses = found.addresses[:MaxAddresses]
		found.errs = append(found.errs, fmt.Errorf("--join resolves to %d addresses, but the limit is %d; list fewer",
			n, MaxAddresses))
	}
	return found.addresses, found.errs
}

// lookupAll queries all sources concurrently and merges their results.
func lookupAll(ctx context.Context, r Resolver, sources ...addressSource) (merged lookupResult) {
	results := make([]lookupResult, len(sources))
	var wg sync.WaitGroup
	for i, lookup := range sources {
		wg.Go(func() { results[i] = lookup(ctx, r) })
	}
	wg.Wait()
	for _, a := range results {
		merged.addresses = append(merged.addresses, a.addresses...)
		merged.errs = append(merged.errs, a.errs...)
	}
	return merged
}

// withTimeout wraps lookup in a source that returns as soon as ctx is done, even if lookup hangs. The lookup then
// continues in the background. The wrapper also has these properties:
//   - lookup has its own deadline of five sixths of LookupTimeout. If some of its queries hang, it can thus still
//     return a partial result before Find gives up.
//   - Only one lookup runs at a time, so that hanging lookups do not accumulate.
//   - If a lookup finds no addresses or times out, the last addresses that were found are returned instead.
//   - Errors are prefixed with spec, the --join entry.
func withTimeout(spec string, lookup addressSource) addressSource {
	busy := make(chan struct{}, 1)
	var last atomic.Pointer[lookupResult]
	last.Store(&lookupResult{})
	timedOut := func(ctx context.Context) lookupResult {
		err := context.Cause(ctx)
		if errors.Is(err, context.DeadlineExceeded) {
			err = errors.New("no response yet")
		}
		return lookupResult{last.Load().addresses, annotateErrors(spec, []error{err})}
	}
	return func(ctx context.Context, r Resolver) lookupResult {
		select {
		case busy <- struct{}{}:
		case <-ctx.Done():
			return timedOut(ctx)
		}
		found := make(chan lookupResult, 1)
		go func() {
			defer func() { <-busy }()
			lookupCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), LookupTimeout*5/6)
			defer cancel()
			a := lookup(lookupCtx, r)
			a.errs = annotateErrors(spec, a.errs)
			if len(a.addresses) == 0 {
				a.addresses = last.Load().addresses
			}
			last.Store(&a)
			found <- a
		}()
		select {
		case a := <-found:
			return a
		case <-ctx.Done():
			return timedOut(ctx)
		}
	}
}

// annotateErrors prefixes each error with its --join entry and limits the number of errors.
func annotateErrors(spec string, errs []error) []error {
	if n := len(errs); n > maxErrorsPerSource {
		errs = append(errs[:maxErrorsPerSource:maxErrorsPerSource], fmt.Errorf("%d more errors", n-maxErrorsPerSource))
	}
	for i, err := range errs {
		errs[i] = fmt.Errorf("%s: %w", spec, err)
	}
	return errs
}
