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

	sources []source
}

// A source looks up one --join entry, or a part of one.
type source func(ctx context.Context, r Resolver) lookupResult

// lookupResult is the result of a lookup. The addresses are valid even if there are errors.
type lookupResult struct {
	addresses []string
	errs      []error
}

// Find repeats all lookups and returns the host:port addresses, sorted and deduplicated, along with the errors of the
// lookups that failed or outlasted ctx. If there are no errors, the addresses are complete. A source that finds
// nothing contributes the addresses from its previous lookup. Find returns within LookupTimeout, or shortly after ctx
// is done.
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
func lookupAll(ctx context.Context, r Resolver, sources ...source) (merged lookupResult) {
	results := make([]lookupResult, len(sources))
	var wg sync.WaitGroup
	for i, lookup := range sources {
		wg.Go(func() { results[i] = lookup(ctx, r) })
	}
	wg.Wait()
	for _, a := range results {
		merged.addresses, merged.errs = append(merged.addresses, a.addresses...), append(merged.errs, a.errs...)
	}
	return merged
}

// withTimeout wraps lookup in a source that returns when ctx is done, even if lookup does not.
//
// lookup gets five sixths of LookupTimeout, so that it can still return partial results if some of its queries hang.
// Only one call runs at a time, so that hanging lookups do not accumulate. If ctx has an earlier deadline, lookup
// continues in the background. A result without addresses inherits those of the last lookup that found any. Errors
// are prefixed with spec.
func withTimeout(spec string, lookup source) source {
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
	if n := len(errs); n > maxErrors {
		errs = append(errs[:maxErrors:maxErrors], fmt.Errorf("%d more errors", n-maxErrors))
	}
	for i, err := range errs {
		errs[i] = fmt.Errorf("%s: %w", spec, err)
	}
	return errs
}
