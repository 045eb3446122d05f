package network

import "sync/atomic"

// Claim decides which of two parties ends a request: a coordinator's callback, or the connection. The first to take the claim ends the
// request, and the other must not touch it.
//
// Some writes of a coordinator have no timeout, because they cannot be undone. If the followers and the controller both hang, the
// callback of such a write stays pending for the whole outage. In that time the client gives up and connects again, many times. If each
// pending callback kept its request, it would also keep a closed connection and its buffers in memory. So when the request's deadline
// passes, the connection takes the claim and ends the request itself. The Request is then reused. If the callback runs later, it finds
// the claim taken and does nothing with the request.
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
	// r will be reused for another request, while the pending callback still refers to this claim. So r must get a new claim. Otherwise
	// the old callback could take the claim of the new request.
	r.claim, r.hasClaim = Claim{}, false
	return true
}
