// Package limit divides bounded resources among clients, so that one client cannot take them from the others.
//
// A [Client] is the key under which a use is counted. A [FairShare] divides the entries of a table, and is guarded by the
// lock of that table. A [FairSemaphore] divides turns at costly work, and is safe for concurrent use. A [Budget] divides
// the memory of long-lived state among principals.
package limit
