package mtls

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/internal/reload"
)

// Trust holds the credentials of one node, and decides which peers it accepts. All methods are safe
// for concurrent use.
type Trust struct {
	what string // kind of the files, for the log
	log  *slog.Logger
	now  func() time.Time

	inForce atomic.Pointer[terms]
	stop    context.CancelFunc
	done    <-chan struct{} // closed when the files are no longer followed

	mu       sync.Mutex
	onChange []func()
}

var _ peer.Security = (*Trust)(nil)

// terms are the certificate of this node, and the rules for those of others. They are immutable.
type terms struct {
	accepted []string // fingerprints of the secrets, the issuing one first; nil with certificates
	ca, cert string   // file names, with certificates

	own    tls.Certificate // with its Leaf
	name   name            // in own; empty with a secret
	roots  *x509.CertPool
	now    func() time.Time // the current time, for the validity of certificates
	server *tls.Config
	client *tls.Config

	permissions []string // secret files that every user may read
	expiries    []Expiry
}

type Option func(*options)

type options struct {
	every time.Duration
	now   func() time.Time
}

// FromSecret trusts every node that has one of the secrets in the file. The file is read again
// after each change, until Close is called or ctx ends.
func FromSecret(ctx context.Context, file string, log *slog.Logger, opts ...Option) (*Trust, error) {
	return open(ctx, "peer secret", []string{file}, log, opts,
		func(func() time.Time) (*terms, error) { return loadSecret(file) })
}

// FromCertificates trusts the nodes of this node's cluster that have a certificate from a CA in the
// file ca. The file cert has this node's certificate, followed by intermediate certificates. The
// file key has its private key. All are in PEM. The files are read again after each change, until
// Close is called or ctx ends.
func FromCertificates(ctx context.Context, ca, cert, key string, log *slog.Logger, opts ...Option) (*Trust, error) {
	return open(ctx, "peer certificate", []string{ca, cert, key}, log, opts, func(now func() time.Time) (*terms, error) {
		return loadCertificates(ca, cert, key, now)
	})
}

func open(ctx context.Context, what string, files []string, log *slog.Logger, opts []Option,
	load func(func() time.Time) (*terms, error)) (*Trust, error) {
	o := options{every: reload.Every, now: time.Now}
	for _, set := range opts {
		set(&o)
	}
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	ctx, cancel := context.WithCancel(ctx)
	t := &Trust{what: what, log: log, now: o.now, stop: cancel}
	done, err := reload.Follow(ctx, o.every, files,
		func() error { return t.load(func() (*terms, error) { return load(o.now) }) }, t.remind)
	if err != nil {
		cancel()
		return nil, err
	}
	t.done = done
	return t, nil
}

// Close stops following the files and waits for callbacks under way. The current terms stay in
// effect.
func (t *Trust) Close() {
	t.stop()
	<-t.done
}

// OnChange implements peer.Security. All calls of f come from one goroutine, after the new terms
// are in force.
func (t *Trust) OnChange(f func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.onChange = append(t.onChange, f)
}

// load applies the content of the files. If the content cannot be used, load changes nothing and
// returns the reason.
func (t *Trust) load(read func() (*terms, error)) error {
	next, err := read()
	if err != nil {
		return err
	}
	before := t.inForce.Swap(next)
	if before == nil {
		t.describe(next, "peer connections are encrypted, and both sides show who they are")
		return nil
	}
	t.describe(next, "the new "+t.what+" is in force")
	if before.name.cluster != next.name.cluster {
		t.log.Warn("this node's certificate is of another cluster now: it talks to that cluster's nodes alone", "was",
			before.name.cluster, "is", next.name.cluster)
	}
	t.mu.Lock()
	callbacks := slices.Clone(t.onChange)
	t.mu.Unlock()
	for _, f := range callbacks {
		f()
	}
	return nil
}

// describe logs the terms in effect, so that operators can compare nodes.
func (t *Trust) describe(n *terms, message string) {
	if n.accepted != nil {
		t.log.Info(message, "by", t.what, "issuing", n.accepted[0], "accepted", n.accepted)
	} else {
		t.log.Info(message, "by", t.what, "name", n.name.String(), "valid_until", stamp(n.own.Leaf.NotAfter))
	}
	for _, file := range n.permissions {
		t.log.Warn("every user may read this file: run chmod 600", "file", file)
	}
}
