package httpapi

import (
	"container/list"
	"context"
	"log/slog"
	"sync"
	"time"
)

// room limits the memory for large requests or answers. It is safe for concurrent use.
type room struct {
	most int // bytes
	log  *slog.Logger

	mu    sync.Mutex
	taken int
	open  list.List // of *transfer, the oldest first
}

// transfer is one request or answer in memory.
type transfer struct {
	room  *room
	place *list.Element // nil after leave
	size  int
	since time.Time
	cut   func() // disconnects the client; nil while no client delays the transfer
	ends  bool   // the client has been disconnected, so the transfer leaves soon
}

// take takes room for a frame or an answer that a client is receiving. If there is none, it
// disconnects the slowest clients by cut, which must make their write fail. It does not wait until they
// have left, because the answer is in memory already. The caller must call leave after the write.
func (r *room) take(size int, cut func()) *transfer {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.makeRoom(size, 0)
	return r.add(size, cut)
}

// reserve takes room before a request is read or an answer is built. It waits for up to
// roomWithin, and then returns nil. Clients that have delayed their transfer for slowAfter are
// disconnected. cut may be nil. The caller must call leave.
func (r *room) reserve(ctx context.Context, size int, cut func()) *transfer {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.await(ctx, func() bool { return r.makeRoom(size, slowAfter) }) {
		return nil
	}
	return r.add(size, cut)
}

// drain waits while transfers that were cut off take as much memory as the room has. It returns false
// after roomWithin.
func (r *room) drain(ctx context.Context) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.await(ctx, func() bool { return r.taken < 2*r.most })
}

// await waits for a condition, and returns false after roomWithin. r.mu is held, except while it waits.
func (r *room) await(ctx context.Context, met func() bool) bool {
	for end := time.Now().Add(roomWithin); !met(); {
		if ctx.Err() != nil || time.Now().After(end) {
			return false
		}
		r.mu.Unlock()
		time.Sleep(lookForRoom)
		r.mu.Lock()
	}
	return true
}

// makeRoom returns whether there is room. If not, it disconnects the clients that have delayed their
// transfers for longest, if that is for at least a time. Their transfers take memory until they leave.
// r.mu is held.
func (r *room) makeRoom(size int, after time.Duration) bool {
	if r.taken+size <= r.most {
		return true
	}
	missing := r.taken + size - r.most
	for e := r.open.Front(); e != nil && missing > 0; e = e.Next() {
		t := e.Value.(*transfer)
		if t.cut != nil && !t.ends && time.Since(t.since) >= after {
			t.ends = true
			t.cut()
			r.log.Warn("clients are slow with large requests or answers; cutting off the slowest", "limit_bytes", r.most)
		}
		if t.ends {
			missing -= t.size
		}
	}
	return false
}

// add adds a transfer. r.mu is held.
func (r *room) add(size int, cut func()) *transfer {
	t := &transfer{room: r, size: size, since: time.Now(), cut: cut}
	r.taken += size
	t.place = r.open.PushBack(t)
	return t
}

// arrived says that the client no longer delays the transfer.
func (t *transfer) arrived() {
	t.room.mu.Lock()
	defer t.room.mu.Unlock()
	t.cut = nil
}

// leave gives the room back. Calls after the first have no effect, nor on a nil transfer.
func (t *transfer) leave() {
	if t == nil {
		return
	}
	t.room.mu.Lock()
	defer t.room.mu.Unlock()
	if t.place != nil {
		t.room.open.Remove(t.place)
		t.place = nil
		t.room.taken -= t.size
	}
}
