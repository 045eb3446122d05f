package nodesim

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/overlay"
)

const repository = "../../.."

// plantedBug is a change to the real code that breaks a promise; see [overlay.Plant].
type plantedBug struct {
	name     string
	workload string // that shows it, or "" for any
	file     string
	old, new string
}

var plantedBugs = slices.Concat(bugsOfProofs, bugsOfFeatures, bugsOfRepairs, bugsOfSyncs, bugsOfProgress, bugsOfRareSequences, bugsChosenBlindly,
	bugsOfDamage, bugsOfTransactions, bugsOfFullDisks, bugsOfCores, bugsOfMajorities, bugsOfCopies)

// survivors has the reason for each planted bug that the simulation does not catch.
var survivors = map[string]string{
	"does not send a consumer back to the leader":           "few histories reach it; the first is number 200",
	"applies only the first change that a disk has held up": "the reason is not known; a later change may repair the roles",
}

const (
	confirmationFile = "replication/confirmation.go"
	storageFile      = "broker/coordinator/internaltopic/storage.go"
	markerAck        = "ack := replication.Acknowledgement{LeaderEpoch: info.LeaderEpoch, Offset: info.LastOffset + 1, Replicated: "
)

// bugsOfProofs make a broker respond without a proof that it leads, or that a record is replicated.
var bugsOfProofs = []plantedBug{
	{"takes one witness for all", "offsets", confirmationFile, "if k.missing == 0 {", "if BUG || k.missing == 0 {"},
	{"takes a recent confirmation for a proof", "offsets", confirmationFile, "if len(witnesses) == 0 {",
		"if BUG && p.isRecentlyConfirmed(leaderEpoch) { k.isConfirmed.Store(true); continue }; if len(witnesses) == 0 {"},
	{"forgets the eligible replicas", "offsets", confirmationFile, "mayAllBeEligible := ", "mayAllBeEligible := !BUG && "},
	{"takes silence for a proof", "offsets", confirmationFile, "case r.witness != StoreWitness:",
		"case BUG && r.witness != StoreWitness: k.noteEpochLocked(r.witness, k.leaderEpoch); case r.witness != StoreWitness:"},
	{"ignores the confirmation in ListOffsets", "offsets", "broker/fetch/confirm.go", "leaderEpochs[i]); err", "leaderEpochs[i]); !BUG && err"},
	{"ignores the confirmation in OffsetFetch", "offsets", "broker/group/confirm.go", "if err == nil {", "if BUG || err == nil {"},
	{"confirms without a barrier of Raft", "offsets", "metadata/raftstore/leader_epochs.go", "if err := s.CatchUp",
		"if BUG { return s.Image().LeaderEpochs(partitions), nil }; if err := s.CatchUp"},
	{"does not replicate a marker", "", storageFile, markerAck + "true", markerAck + "!BUG"},
	{"does not replicate a record of a coordinator", "", storageFile, "+ 1, Replicated: true", "+ 1, Replicated: !BUG"},
	{"drops a marker without a leader", "", "broker/txn/markers.go", "done(protocol.ErrLeaderNotAvailable)",
		"if BUG { done(nil); return }; done(protocol.ErrLeaderNotAvailable)"},
}

// bugsOfRepairs bring back bugs that the tools for repairs have had. Only histories with a repair show them.
var bugsOfRepairs = []plantedBug{
	{"lowers no group before an undelete", "accepted-loss", "internal/node/undelete/commands.go", "if command.MayLackRecords &&",
		"if !BUG && command.MayLackRecords &&"},
	{"lowers no share group in a failback", "rehearsal", "broker/share/sharestate/lower.go", "case s.endOffset()", "case !BUG && s.endOffset()"},
	{"merges into the newer topic", "merge", "internal/cli/topic_merge.go", "return !u.Taken.IsUndeleted", "return BUG || !u.Taken.IsUndeleted"},
}

// bugsOfSyncs let a node rely on what its disk may not have yet. Histories with blackouts show them.
var bugsOfSyncs = []plantedBug{
	{"acknowledges before the journal's sync", "", "log/internal/journal/journal.go", "err = vfs.SyncFile(frame.handle)",
		"if BUG { go vfs.SyncFile(frame.handle) } else { err = vfs.SyncFile(frame.handle) }"},
	{"raises the high watermark before the leader's sync", "", "replication/partition.go", "reached = min(reached, durable)",
		"if !BUG { reached = min(reached, durable) }"},
	{"reports a follower's records before its sync", "", "replication/durable.go", "case durable == log.DurableOn,",
		"case BUG && durable == log.DurableOn: p.startSync(l); case durable == log.DurableOn,"},
}

// bugsOfDamage are in the repair of damaged replicas. Histories with damage show them.
var bugsOfDamage = []plantedBug{
	{"repairs only from the first other replica", "", "replication/repair.go", "	return others", "	if BUG { return others[:1] }; return others"},
	{"repairs no transaction index", "exactly-once", "log/internal/repair/producers.go",
		"if slices.Equal(entries, listed) {", "if BUG || slices.Equal(entries, listed) {"},
	{"repairs no producer state", "", "log/internal/repair/producers.go", "if p.isDoubted || p.isComplete || !p.state.Confirms(live, now, p.isComplete) {",
		"if !BUG && (p.isDoubted || p.isComplete || !p.state.Confirms(live, now, p.isComplete)) {"},
	{"drops the batches behind a repaired range", "compaction", "log/internal/repair/install.go", "err = w.keep(c, c.end, c.size, c.following, true)",
		"if !BUG { err = w.keep(c, c.end, c.size, c.following, true) }"},
	{"takes the damage of a source for a gap", "", "log/internal/replica/repair.go", "			return repair.Copy{}, nil",
		"if BUG { return repair.Copy{Has: wanted, Next: wanted.To, AnchorOffset: wanted.To - 1, AnchorEpoch: l.EpochForOffset(wanted.To - 1), " +
			"HighWatermark: end, Bounds: l.CompactionBounds()}, nil }; return repair.Copy{}, nil"},
	{"repairs a copy of any size in place", "", "log/internal/repair/install.go", "	c := extents[0]", "c := extents[0]; if BUG { return true, nil }"},
	{"repairs only as a follower", "", "replication/repair.go", "if err != nil || p.Role() == nil {",
		"if err != nil || p.Role() == nil || (BUG && p.Role().Leader == p.brokerID) {"},
}

// bugsOfProgress lose nothing, and have no effect once the faults have ended.
var bugsOfProgress = []plantedBug{
	{"needs the controller for each proof", "progress", confirmationFile, "case leaderEpoch == metadata.NoLeaderEpoch:",
		"case BUG || leaderEpoch == metadata.NoLeaderEpoch:"},
	{"takes all replicas for witnesses", "unclean", confirmationFile, "if mayAllBeEligible ||", "if BUG || mayAllBeEligible ||"},
	{"stays a coordinator while its disk hangs", "progress", "broker/coordinator/runtime.go", "!r.opts.Storage.HasMoved(n)",
		"(BUG || !r.opts.Storage.HasMoved(n))"},
}

// bugsOfRareSequences need requests that client libraries seldom send.
var bugsOfRareSequences = []plantedBug{
	{"loads only the last batch of a producer", "idempotent", "log/internal/replay/replay.go", "err := p.RecallBatches(",
		"if BUG { return nil }; err := p.RecallBatches("},
	{"commits the offsets of an aborted transaction", "exactly-once", "broker/group/coordinator.go", "committed: committed}", "committed: BUG || committed}"},
}

// bugsOfTransactions show records of open or aborted transactions to readers of committed records.
var bugsOfTransactions = []plantedBug{
	{"lets readers of committed records read open transactions", "exactly-once", "log/internal/replay/producers.go",
		"if unstable := ps.firstUnstable.Load(); unstable >= 0 &&",
		"if unstable := ps.firstUnstable.Load(); !BUG && unstable >= 0 &&"},
	{"forgets aborted transactions beside others", "exactly-once", "log/internal/index/txn.go", "t.LastOffset+1) >= upperBound\n",
		"t.LastOffset+1) >= upperBound || BUG\n"},
}

// bugsOfFullDisks need a disk that fills between two writes. Histories with blackouts show them.
var bugsOfFullDisks = []plantedBug{
	{"forgets aborted transactions on a full disk", "exactly-once", "log/internal/replay/producers.go", "x.AddPending(t)", "if !BUG { x.AddPending(t) }"},
}

// bugsOfCores are in the logic of uploads, confirmations, compaction and mirrors.
var bugsOfCores = []plantedBug{
	{"uploads no aborted transactions", "tiering", "internal/node/tiering/upload.go", "o.IndexPos = int64(len(w.object))",
		"o.IndexPos = int64(len(w.object)); if BUG { w.index.aborted = nil }"},
	{"ignores the later epoch of a witness", "offsets", confirmationFile, "case leaderEpoch > k.leaderEpoch:", "case !BUG && leaderEpoch > k.leaderEpoch:"},
	{"trusts the high watermark of a new leader", "offsets", "replication/partition.go", "l.HighWatermark() >= p.epochStart.Load()",
		"BUG || l.HighWatermark() >= p.epochStart.Load()"},
	{"removes tombstones and markers by the clock alone", "compaction", "log/internal/cleaner/hold.go", "if g.permit == nil {", "if BUG || g.permit == nil {"},
	{"changes the state of a mirror within a leader epoch", "mirror", "metadata/controller/mirror_topics.go",
		"for n, p := range t.Partitions {\n\t\trecords =", "for n, p := range t.Partitions {\n\t\tif BUG { break }; records ="},
}

// plantBugs returns the source files with all bugs in place, by their paths.
func plantBugs(t *testing.T) map[string]string {
	sources := map[string]string{}
	for i, bug := range plantedBugs {
		overlay.Plant(t, sources, i+1, filepath.Join(repository, bug.file), bug.old, bug.new)
	}
	return sources
}

// The bugs are planted by text, and only in a long test. This test notices a change of that text at once.
func TestPlantedBugsHaveTheirPlaces(t *testing.T) { plantBugs(t) }
