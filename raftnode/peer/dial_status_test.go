package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"
)

func TestClassifyHandshake_MapsErrorsToStatus(t *testing.T) {
	distrust := errors.New("peer n1 is not trusted")
	for name, c := range map[string]struct {
		err   error
		took  time.Duration
		want  DialStatus
		known bool
	}{
		"accepted":      {nil, 0, DialStatus{}, true},
		"hangs":         {context.DeadlineExceeded, 2 * time.Second, DialStatus{Unresponsive: true}, true},
		"given up soon": {context.Canceled, time.Millisecond, DialStatus{}, false},
		"stopping":      {fmt.Errorf("closed: %w", io.EOF), 0, DialStatus{}, true},
		"starting":      {&HelloError{Code: CodeUnavailable}, 0, DialStatus{}, true},
		"distrusted":    {distrust, 0, DialStatus{RejectionMessage: distrust.Error()}, true},
		"other cluster": {&HelloError{Address: "a:1", Code: CodeForeignCluster, Message: "correct --join"}, 0,
			DialStatus{RejectionMessage: "peer a:1 rejected the connection: correct --join (foreign_cluster)", InOtherCluster: true}, true},
	} {
		got, known := dialStatusFromHandshake(c.err, c.took)
		if known != c.known || known && got != c.want {
			t.Errorf("%s: %+v, %v", name, got, known)
		}
	}
}
