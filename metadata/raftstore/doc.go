// Package raftstore implements [metadata.Store] with an embedded Raft log, on the library hashicorp/raft. By default there is one voter,
// this process, which bootstraps itself and needs no configuration.
//
// A [Store] has one deciding goroutine. It takes the queued commands, asks metadata/controller to decide each one on the state that the
// earlier ones produce, and proposes all their records as one Raft entry. So commands that arrive together share an fsync and become
// visible together. The goroutine responds to them when the entry is committed and applied, and only then takes the next commands, so that
// every batch starts from committed state.
//
// The store's second main part is the state machine, which Raft calls from a goroutine of its own. It applies entries to the
// image, calls the subscribers and publishes the image. Entries are applied in batches, each of which produces one image and
// one delta. Replay at startup uses the same code, and so does every node of a cluster.
//
// With a [Network] there can be other nodes. The log defines which nodes belong to the cluster; the configuration only lists the addresses
// to contact (founding.go, membership.go). A node that is not the leader forwards commands to the leader (forward.go), and returns once
// its own image contains the result. A change that clients rely on is acknowledged when every live broker has applied it, within a time
// limit (apply_tracker.go). link.go implements the connections between nodes, calls.go the calls on them, and wire.go their encoding. A
// node that has crashed is replaced without waiting for a timeout (crash.go), and a leader that makes no progress steps down (voters.go,
// step_down.go).
//
// An entry carries the controller epoch in which it was decided, and is ignored in any other epoch, so entries that a
// replaced controller left behind have no effect. If the log cannot be written, a file is damaged, or an entry cannot be
// applied, the store cannot continue, and [Store.Failed] reports that to the program. Package storage keeps and verifies the
// files, whose content entry.go and snapshot.go describe. level.go says how nodes of two releases agree on their formats.
package raftstore
