package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/client"
)

const (
	transferPollInterval = 100 * time.Millisecond
	// transferConfirmTimeout is how long a new leader has to confirm. It is longer than the 10 s after which the cluster
	// gives up on a successor whose sidecar has failed.
	transferConfirmTimeout = 15 * time.Second
)

// ErrTransferIncomplete indicates that a transfer has deposed the leader, but that the successor has not confirmed
// that it leads. The error's message describes the state of the election.
var ErrTransferIncomplete = errors.New("the transfer did not complete")

// Transfer is the result of [Admin.TransferLeadership].
type Transfer struct {
	api.Leader // the new leader; zero after an error
	// AlsoRevoked lists the other grants of the former leader's lease, which have ended with it. It is set even if the
	// transfer did not complete, but not if the response that started the transfer was lost.
	AlsoRevoked []api.RevokedGrant
}

// TransferLeadership passes the leadership that has the given fencing token to a standby, and returns the new leader
// once its client has confirmed that it leads. If to is not empty, it is the owner of the standby that must take over.
// Like [Admin.ForceRelease], it requires administrator access.
//
// The call blocks while the former leader stops its work, which can take up to that leader's TTL, and then for up
// to 15 s until the successor confirms. Canceling ctx does not undo the transfer.
//
// If the error matches [ErrTransferIncomplete], the leader was deposed. If it matches [client.ErrOutcomeUnknown], the
// transfer may have started or even completed. After any other error nothing has changed: [client.ErrStaleToken] means
// that the token is not the leader's, and a [client.Error] with the code no_successor that no standby is suitable.
//
// Beta: transfers may change in a minor release.
func (a *Admin) TransferLeadership(ctx context.Context, election string, token uint64, to string) (Transfer, error) {
	var result Transfer
	path := resourcePath(client.KindElection, election, "/transfer")
	started, err := doRequest[api.TransferResponse](ctx, a, http.MethodPost, path,
		buildParams("token", strconv.FormatUint(token, 10), "to", to))
	// If a retry finds the token stale, an attempt whose response was lost has probably started the transfer.
	if err != nil && (!errors.Is(err, client.ErrStaleToken) || !errors.Is(err, client.ErrOutcomeUnknown)) {
		return result, err
	}
	if started != nil {
		result.AlsoRevoked = started.AlsoRevoked
	}
	leader, err := New(a.client).awaitSuccessor(ctx, election, token, to) // a local read could predate the transfer
	if err != nil {
		return result, err
	}
	if started != nil && leader.Owner == started.Owner && leader.Owner != started.Successor {
		return result, incompleteTransferError(election, "the successor did not take over, and %s leads again", leader.Owner)
	}
	result.Leader = *leader
	return result, nil
}

func incompleteTransferError(election, format string, args ...any) error {
	return fmt.Errorf("sidelock: election %s: %w: %s", election, ErrTransferIncomplete, fmt.Sprintf(format, args...))
}

// awaitSuccessor polls an election until the transfer from the leader with the given token has completed or failed.
func (a *Admin) awaitSuccessor(ctx context.Context, election string, token uint64, to string) (*api.Leader, error) {
	ticker := time.NewTicker(transferPollInterval)
	defer ticker.Stop()
	for confirmBy := time.Now().Add(transferConfirmTimeout); ; {
		e, err := a.ShortQueues().GetElection(ctx, election)
		if err != nil {
			return nil, fmt.Errorf("%w; the result of the transfer is unknown: %w", err, client.ErrOutcomeUnknown)
		}
		switch l := e.Leader; {
		case l == nil, l.Token != token && l.EndReason != "":
			return nil, incompleteTransferError(election, "the successor has left, and the election has no leader")
		case l.Token == token: // still stopping
			confirmBy = time.Now().Add(transferConfirmTimeout)
		case l.Transfer == "" || to != "" && l.Owner != to:
			return nil, incompleteTransferError(election, "the successor did not take over, and %s leads instead", l.Owner)
		case l.Transfer == api.TransferConfirmed:
			return l, nil
		case time.Now().After(confirmBy):
			return nil, incompleteTransferError(election, "%s was elected, but has not confirmed within %v that it leads",
				l.Owner, transferConfirmTimeout)
		}
		select {
		case <-ticker.C:
		case <-ctx.Done(): // the next read fails
		}
	}
}
