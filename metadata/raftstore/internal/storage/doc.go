// Package storage keeps the files of one Raft node, and verifies all that it reads back.
//
// A [Log] holds the entries, in a write-ahead log of package log, and a small state in two copies. The state has Raft's term
// and vote, and says what else must be on the disk: the range of entries, and the snapshot, which [Snapshots] holds.
//
// An append syncs the entries, then syncs their last index in the state, and only then returns. So a start never has to
// guess whether a bad entry is a torn write. Above that index it is one, and it was never acknowledged to another node. At or below
// that index it is a [DamageError], and the node must not vote again under its name, because it may have forgotten an entry
// that it has acknowledged. [Discard] gives it a new name.
//
// All methods may be called from any goroutine. docs/internals/disk-format.md describes the bytes.
package storage
