package replica

import "sync"

// Notifier is a coalescing signal: after any number of Notify calls, one receive succeeds.
type Notifier chan struct{}

// NewNotifier returns a Notifier that is not signaled.
func NewNotifier() Notifier { return make(Notifier, 1) }

// Notify signals n without blocking.
func (n Notifier) Notify() {
	select {
	case n <- struct{}{}:
	default:
	}
}

// Broadcast lets any number of goroutines wait for the next change. The zero value is ready to use.
type Broadcast struct {
	mu sync.Mutex
	ch chan struct{}
}

// Changed returns a channel that is closed at the next change. To avoid missing a change, get the channel before
// reading the data that may change.
func (b *Broadcast) Changed() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ch == nil {
		b.ch = make(chan struct{})
	}
	return b.ch
}

// NotifyAll wakes all waiting goroutines.
func (b *Broadcast) NotifyAll() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ch != nil {
		close(b.ch)
		b.ch = nil
	}
}
