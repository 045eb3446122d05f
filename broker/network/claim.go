package network

import "sync/atomic"

// Claim decides whether a coordinator's callback may still use its request.
//
// Some writes of a coordinator have no timeout, because they cannot be undone. If the followers and the controller both hang, the
// callback of such a write stays pending for the whole outage. Its client gives up and connects again, many times. If each callback
// kept its request, it would keep a closed connection with its buffers too. So the connection takes the claim at the deadline of the
// wait, and ends the request itself. The callback then finds the claim taken, and must not touch the request, which has been reused.
//
// A Claim is safe for concurrent use.
type Claim struct{ isTaken *atomic.Bool }

// NewClaim returns the claim on the response to r. The handler calls it before it passes a callback to a coordinator. Whatever
// responds later must first call [Claim.Take], exactly once. NewClaim usually allocates nothing.
func (r *Request) NewClaim() Claim {
	if r.claim.isTaken == nil {
		r.claim.isTaken = new(atomic.Bool)
	}
	r.claim.isTaken.Store(false)
	r.hasClaim = true
	return r.claim
}

// Take reports whether the caller is the first to take the claim. If so, it has to respond to the request.
func (c Claim) Take() bool { return c.isTaken.CompareAndSwap(false, true) }

// takeClaimLocked takes the claim on r for the connection. It reports false if r has none, or if the handler is already responding.
func (r *Request) takeClaimLocked() bool {
	if !r.hasClaim || !r.claim.Take() {
		return false
	}
	// The pending callback keeps this claim. If the next user of r got the same one, that callback could take it.
	r.claim, r.hasClaim = Claim{}, false
	return true
}
