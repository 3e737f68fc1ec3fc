package mtls

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sidelock/sidelock/internal/alarm"
	"github.com/sidelock/sidelock/internal/reload"
	"github.com/sidelock/sidelock/raftnode/peer"
)

// Manager holds the credentials of one node, reloads them when they change, and decides which peers to accept. All
// methods are safe for concurrent use.
type Manager struct {
	credentialKind string // describes the files in log messages
	log            *slog.Logger
	now            func() time.Time

	currentState atomic.Pointer[tlsState]
	stopWatching context.CancelFunc
	done         <-chan struct{} // closed when the files are no longer watched

	mu       sync.Mutex
	onChange []func()
}

var _ peer.Security = (*Manager)(nil)

// tlsState is an immutable snapshot of this node's certificate and the rules for verifying those of its peers.
type tlsState struct {
	secretFingerprints []string // fingerprints of the secrets, in file order; nil if certificate files are used
	caFile, certFile   string   // empty if a shared secret is used

	keyPair      tls.Certificate // with Leaf set
	identity     certIdentity    // the identity in keyPair; empty if a shared secret is used
	rootCAs      *x509.CertPool
	now          func() time.Time // clock for checking certificate validity
	serverConfig *tls.Config
	clientConfig *tls.Config

	worldReadableFiles []string // secret files that all users can read
	expiries           []CertExpiry
}

// An Option configures a Manager.
type Option func(*options)

type options struct {
	pollInterval time.Duration
	now          func() time.Time
	alarms       *alarm.Set
}

// WithAlarms makes the Manager raise an alarm in alarms while its files cannot be reloaded.
func WithAlarms(alarms *alarm.Set) Option { return func(o *options) { o.alarms = alarms } }

// FromSecret returns a Manager that trusts every node with one of the secrets in file. The file is reloaded after
// every change until Close is called or ctx is done.
func FromSecret(ctx context.Context, file string, log *slog.Logger, opts ...Option) (*Manager, error) {
	return newManager(ctx, "peer secret", []string{file}, log, opts,
		func(func() time.Time) (*tlsState, error) { return loadSecret(file) })
}

// FromSecretText is like [FromSecret], but takes the content of the file, which therefore never changes. Errors refer to
// the text by the name source, and never quote it.
func FromSecretText(ctx context.Context, source, text string, log *slog.Logger) (*Manager, error) {
	return newManager(ctx, "peer secret", nil, log, nil, func(func() time.Time) (*tlsState, error) {
		secrets, err := parseSecrets(text)
		if err != nil {
			return nil, fmt.Errorf("%s is not valid: %w", source, err)
		}
		return tlsStateFromSecrets(secrets)
	})
}

// FromCertificates returns a Manager that trusts the nodes of this node's cluster that have a certificate from a CA
// in the file ca. The file cert contains this node's certificate followed by any intermediates, and the file key
// contains its private key. All three are in PEM format, and are reloaded after every change until Close is called or
// ctx is done.
func FromCertificates(ctx context.Context, ca, cert, key string, log *slog.Logger, opts ...Option) (*Manager, error) {
	return newManager(ctx, "peer certificate", []string{ca, cert, key}, log, opts, func(now func() time.Time) (*tlsState, error) {
		return loadCertificates(ca, cert, key, now)
	})
}

func newManager(ctx context.Context, kind string, files []string, log *slog.Logger, opts []Option,
	load func(func() time.Time) (*tlsState, error)) (*Manager, error) {
	o := options{pollInterval: reload.DefaultPollInterval, now: time.Now}
	for _, set := range opts {
		set(&o)
	}
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	ctx, cancel := context.WithCancel(ctx)
	m := &Manager{credentialKind: kind, log: log, now: o.now, stopWatching: cancel}
	done, err := reload.Watch(ctx, o.pollInterval, files,
		func() error { return m.loadCredentials(func() (*tlsState, error) { return load(o.now) }) },
		func(loadErr error) {
			o.alarms.ReportReload(alarm.PeerCredentialsReloadFailed, loadErr, strings.Join(files, ", "),
				"the previous peer credentials")
			m.logCredentialProblems(loadErr)
		})
	if err != nil {
		cancel()
		return nil, err
	}
	m.done = done
	return m, nil
}

// Close stops watching the files and waits for running callbacks. The current credentials stay in effect.
func (m *Manager) Close() {
	m.stopWatching()
	<-m.done
}

// OnChange implements peer.Security. f is always called from the same goroutine, after the new credentials have taken
// effect.
func (m *Manager) OnChange(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.onChange = append(m.onChange, f)
}

// SecretFingerprints implements peer.Security.
func (m *Manager) SecretFingerprints() []string { return m.currentState.Load().secretFingerprints }

// loadCredentials reads the files and applies their content. If the content cannot be used, loadCredentials changes
// nothing and returns the reason.
func (m *Manager) loadCredentials(read func() (*tlsState, error)) error {
	next, err := read()
	if err != nil {
		return err
	}
	prev := m.currentState.Swap(next)
	if prev == nil {
		m.logCredentials(next, "peer connections are encrypted and mutually authenticated")
		return nil
	}
	m.logCredentials(next, "reloaded "+m.credentialKind)
	if prev.identity.cluster != next.identity.cluster {
		m.log.Warn("peer certificate now names a different cluster", "old_cluster", prev.identity.cluster,
			"new_cluster", next.identity.cluster, "hint", "this node can now connect only to nodes of that cluster")
	}
	m.mu.Lock()
	callbacks := slices.Clone(m.onChange)
	m.mu.Unlock()
	for _, f := range callbacks {
		f()
	}
	return nil
}

// logCredentials logs the credentials in effect so that operators can compare nodes.
func (m *Manager) logCredentials(s *tlsState, message string) {
	if s.secretFingerprints != nil {
		m.log.Info(message, "credentials", m.credentialKind, "issuing", s.secretFingerprints[0], "accepted", s.secretFingerprints)
	} else {
		m.log.Info(message, "credentials", m.credentialKind, "name", s.identity.String(),
			"valid_until", formatTime(s.keyPair.Leaf.NotAfter))
	}
	for _, file := range s.worldReadableFiles {
		m.log.Warn("file is world-readable", "file", file, "hint", "run chmod 600")
	}
}
