package supervisor

import (
	"context"
	"errors"
	"fmt"

	"github.com/sidelock/sidelock/cli/internal/display"
	"github.com/sidelock/sidelock/client"
)

// Values of the Reason field of a [client.LostError].
const (
	lossReasonDeadline    = "deadline"
	lossReasonTransferred = "transferred"
)

// lossCause returns the reason why the grant was lost, or nil if it is still held.
func (s *supervisor) lossCause() error {
	ctx := s.Grant.Context()
	if ctx.Err() == nil {
		return nil
	}
	return context.Cause(ctx)
}

// finalLossCause checks the grant once more after all processes have exited, because they may have finished their work
// just after it was lost. A command that stayed stopped counts as a loss too, because its work was interrupted.
func (s *supervisor) finalLossCause(reason endReason) error {
	if reason == stayedStopped {
		return s.stayedStoppedError()
	}
	lost := s.lossCause()
	if lost != nil && !s.reportedLoss {
		s.Printf("%s, just as %s exited", s.reportLoss(), s.name)
	}
	return lost
}

func (s *supervisor) stayedStoppedError() error {
	return fmt.Errorf("%s has been stopped for %s", s.name, display.FlagValue(s.StoppedTimeout))
}

// IsTransfer reports whether the cause of a loss is a leadership transfer.
func IsTransfer(cause error) bool {
	lost, ok := errors.AsType[*client.LostError](cause)
	return ok && lost.Reason == lossReasonTransferred
}

// reportLoss returns the text with which the caller must report the loss. It is like [DescribeLoss], but also mentions if
// the grant was lost while this process was suspended.
func (s *supervisor) reportLoss() string {
	s.reportedLoss = true
	err := s.lossCause()
	if lost, ok := errors.AsType[*client.LostError](err); ok && s.suspendedFor > 0 && lost.Reason == lossReasonDeadline {
		return fmt.Sprintf("%s %s (token %d) is considered lost: it was not renewed while this job was suspended for %s",
			lost.Kind, display.ReplaceUnprintable(lost.Name), lost.Token, display.Duration(s.suspendedFor))
	}
	return DescribeLoss(err)
}

// DescribeLoss returns a human-readable reason for the loss of a grant.
func DescribeLoss(err error) string {
	if lost, ok := errors.AsType[*client.LostError](err); ok && lost.Reason == lossReasonDeadline {
		return fmt.Sprintf("%s %s (token %d) is considered lost: it could not be renewed and is about to expire",
			lost.Kind, display.ReplaceUnprintable(lost.Name), lost.Token)
	}
	return display.Error(err)
}
