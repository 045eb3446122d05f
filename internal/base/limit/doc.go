// Package limit divides bounded resources among clients, so that one client cannot take them from the others.
//
// A [Client] is the key under which a use is counted. A [FairShare] divides the entries of a table, and is guarded by the
// lock of that table. A [FairSemaphore] divides turns at costly work, and is safe for concurrent use. A [WorkPool] does the
// same for work that is measured by its memory.
//
// [Share] is the one rule for a principal's part of a pool of memory. A [Pool] applies it to memory in use, and a [Budget] to
// stored state. Package mempool has the sizes of the pools.
package limit
