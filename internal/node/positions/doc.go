// Package positions moves groups back when an operator's action makes a log shorter: an undelete, a step of a mirror, or a restore from
// the object store.
//
// Suppose that a group has committed offset 100, and the log now ends at 80. New records get the offsets 80 to 99, and the group would
// skip them. So before the log takes its first new write, each committed offset beyond the log end is lowered to that end. The state of
// share groups at or above the end is dropped.
//
// An undelete and the steps of a mirror call [Coordinators.Lower] on each broker while the topic takes no writes. They continue only when
// all groups have been covered. The exception is the switch of a mirror to writable: it removes no records, so it only warns if some share
// groups were not covered. During a restore no coordinator runs yet, so the restore passes the coordinators' stored records through
// [LowerRecord].
//
// The package keeps no state. Any goroutine may use it.
package positions
