package lease

// listedClaimBytes exceeds the encoded size of a [Claim] without its name.
const listedClaimBytes = 32

// ListsLeaseClaims reports whether the result of the operation lists all claims of a lease.
func (o Op) ListsLeaseClaims() bool {
	return o == OpCreateLease || o == OpRenewLease || o == OpRevokeLease
}

// MaxLeaseResultBytes returns an upper bound on the encoded size of a result that lists the current claims of a lease.
// The lease need not exist.
func (s *State) MaxLeaseResultBytes(id ID) int {
	r, _ := s.leases.Get(id)
	return SmallResultBytes + r.claims.len()*(listedClaimBytes+MaxNameLen)
}

// ClaimListBytes returns an upper bound on the encoded size of the claims in the result.
func (r *Result) ClaimListBytes() (size int) {
	for _, claims := range [][]Claim{r.Claims, r.ReleasedClaims} {
		for i := range claims {
			size += listedClaimBytes + len(claims[i].Name)
		}
	}
	return size
}
