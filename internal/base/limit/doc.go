// Package limit divides limited resources among clients, so that one client cannot take all of a resource from the others.
//
// A [Client] is the key under which the use of a resource is counted, for example a principal or a network address. There is a
// type for each kind of resource:
//
//   - A [FairShare] divides the entries of a table. The lock of that table guards it.
//   - A [FairSemaphore] limits how much costly work runs at once, and lets the waiting clients take turns.
//   - A [WorkPool] does the same for work that is limited by the memory it needs, such as decompression.
//   - A [Pool] divides memory that clients use for a while, such as the memory of requests.
//   - A [Budget] divides the memory for stored state, such as groups.
//
// Pool and Budget both use [Share] to decide how much one client may have. Package mempool decides how large each pool is.
package limit
