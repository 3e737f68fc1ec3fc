package lease

import (
	"math"

	"github.com/sidelock/sidelock/lease/internal/wire"
)

// Account identifies the API key that is charged for what a command adds to the state.
type Account struct {
	APIKeyName  string // key whose quota and share of the limits are charged, or ""
	APIKeyQuota uint32 // maximum number of leases and claims for APIKeyName; 0 is unlimited
}

func (a *Account) fields(w *wire.Codec) {
	wire.String(w, 1, &a.APIKeyName)
	wire.Uint(w, 2, &a.APIKeyQuota)
}

func (a *Account) validateAccount() *ValidationError {
	return apiKeyNameRule.validate(a.APIKeyName, isControlFreeUTF8)
}

// share returns how much of a cluster limit the API key may use while the given amount is free. On its own, a
// key with a quota gets half of the limit, and any other key three quarters. The rule is from Choudhury and Hahne,
// Dynamic Queue Length Thresholds, 1998.
func (a *Account) share(free uint64) int {
	if a.APIKeyQuota == 0 {
		return leaseShare(free)
	}
	return int(min(free, math.MaxInt32))
}

// leaseShare is like [Account.share], for the number and size of leases. Every key gets three quarters of these.
func leaseShare(free uint64) int { return int(min(3*free, math.MaxInt32)) }

// checkQuota returns a rejection and true if the request would exceed its API key's quota or a cluster limit.
// extraLocks is the number of locks that it names besides the first.
//
// It also rejects the request if its API key has used up its share of a cluster limit; see [Account.share]. Otherwise
// even a key with a small quota could fill the tombstone table, by creating and releasing leases quickly.
func (s *commandExecutor) checkQuota(a Account, newLease bool, extraLocks int, extraBytes uint64) (Result, bool) {
	cfg := &s.settings
	// Each lease will leave a tombstone, and so can each claim of an explicit lease.
	tracked := uint64(max(s.leases.Len(), s.claims.Len()) + s.tombstones.usedSlots())
	switch {
	case a.APIKeyQuota > 0 && s.quotaUsageByAPIKey[a.APIKeyName]+extraLocks >= int(a.APIKeyQuota):
		return Result{Code: QuotaExceeded}, true
	case newLease && uint64(s.leases.Len()) >= cfg.MaxLeases:
		return Result{Code: TooManyLeases, Rejection: Rejection{Detail: DetailMaxLeases, ExceededLimit: cfg.MaxLeases}}, true
	case tracked >= cfg.MaxTombstones:
		return Result{
			Code:      TooManyLeases,
			Rejection: Rejection{Detail: DetailMaxTombstones, ExceededLimit: cfg.MaxTombstones},
		}, true
	case s.tombstones.countByAPIKey[hashAPIKeyName(a.APIKeyName)] >= a.share(cfg.MaxTombstones-tracked):
		return Result{Code: QuotaExceeded, Rejection: Rejection{Detail: DetailAPIKeyTombstoneQuota}}, true
	case newLease && s.quotaUsageByAPIKey[a.APIKeyName] >= leaseShare(cfg.MaxLeases-uint64(s.leases.Len())):
		return Result{Code: QuotaExceeded, Rejection: Rejection{Detail: DetailAPIKeyLeaseShare}}, true
	}
	rejected := s.checkStateBytes(a.APIKeyName, extraBytes)
	return rejected, rejected.Code != OK
}

// checkStateBytes rejects growth of the state beyond its size limit, or beyond the share of the key that is charged.
func (s *commandExecutor) checkStateBytes(keyName string, extraBytes uint64) Result {
	switch limit := s.settings.MaxStateBytes; {
	case extraBytes == 0:
	case s.totals.stateBytes+extraBytes > limit:
		return Result{Code: TooManyLeases, Rejection: Rejection{Detail: DetailMaxBytes, ExceededLimit: limit}}
	case s.stateBytesByAPIKey[keyName] >= leaseShare(limit-s.totals.stateBytes):
		return Result{Code: QuotaExceeded, Rejection: Rejection{Detail: DetailAPIKeyLeaseShare}}
	}
	return Result{}
}
