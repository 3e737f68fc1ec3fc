package replica

import (
	"context"
	"reflect"

	"github.com/hashicorp/raft"
)

// futureFunc adapts a blocking function to raft.Future.
type futureFunc func() error

func (f futureFunc) Error() error { return f() }

// awaitFuture waits until f completes or ctx is done. The goroutine that it starts exits when f completes.
func awaitFuture(ctx context.Context, f raft.Future) error {
	done := make(chan error, 1)
	go func() { done <- f.Error() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// failOnShutdown makes f return ErrRaftShutdown once down is closed, and returns f. This is the "Futures at
// shutdown" workaround.
//
// If hashicorp/raft 1.7.3 shuts down while entries are waiting for the state machine, it never completes their
// futures (see runFSM in its fsm.go). For other futures, raft avoids this by setting their ShutdownCh field, so
// failOnShutdown sets that field by reflection. A future that has already failed has no such field and is left
// unchanged.
func failOnShutdown[F raft.Future](f F, down chan struct{}) F {
	v := reflect.Indirect(reflect.ValueOf(f))
	if v.Kind() != reflect.Struct {
		return f
	}
	if field := v.FieldByName("ShutdownCh"); field.CanSet() && field.Type() == reflect.TypeOf(down) {
		field.Set(reflect.ValueOf(down))
	}
	return f
}
