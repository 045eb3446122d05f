// Package positions has the one rule for a log that an operator's step makes shorter: before its first new write, each group beyond
// the end is lowered to it, and share state at or above the end is dropped. Otherwise groups would skip the records that get those offsets.
//
// An undelete and the steps of a mirror call [Coordinators.Lower] on each broker while the topic takes no writes, and go on only when
// that has covered all groups. Only a switch of a mirror, which removes no records, goes on without some share groups, and warns.
// A restore from the object store has no coordinators yet, and passes their records through [LowerRecord].
//
// The package keeps no state. Any goroutine may use it.
package positions
