// Package storage keeps the files of one Raft node, and verifies all that it reads back.
//
// A [Log] holds the entries, in a write-ahead log of package log, and a small state in two copies. The state contains Raft's term and
// vote. It also says which range of entries and which snapshot must be on the disk, so that a missing file is noticed. [Snapshots] holds
// the snapshots.
//
// An append syncs the entries, then syncs their last index in the state, and only then returns. So a start never has to guess whether a
// bad entry is a torn write. A bad entry above that index is a torn write, and was never acknowledged to another node. A bad entry at or
// below that index causes a [DamageError]. The node must then not vote again under its old identity, because it may have lost an entry
// that it has acknowledged. [Discard] empties the store and gives the node a new identity.
//
// All methods may be called from any goroutine. docs/internals/disk-format.md describes the bytes.
package storage
