package simulation

import (
	"path/filepath"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/overlay"
)

// plantedBug is a change to the real code that breaks a promise. It exists only in a copy that the
// test compiles: BUG in the new text is true when the bug is switched on.
type plantedBug struct {
	name, file string
	old, new   string
}

var plantedBugs = []plantedBug{
	{"acknowledges before replication", "replication/acknowledgement.go", "	if !a.Replicated {", "	if !a.Replicated || BUG {"},
	{"commits what one replica has", "replication/leader.go", "f.provenOffset < to && l.holdsHighWatermark(f, now)",
		"!BUG && f.provenOffset < to && l.holdsHighWatermark(f, now)"},
	{"commits by the new ISR before the controller has agreed", "replication/leader.go", "	l.proposed = isr\n",
		"	l.proposed = isr\n	if BUG {\n		l.isr = isr\n	}\n"},
	{"lets a follower join the ISR that lacks committed records", "replication/leader.go",
		"!l.hasKeptUp(f, now) ||\n		f.provenOffset < 0 || f.provenOffset < l.highWatermark || f.provenOffset < l.epochStart ||",
		"!BUG && (!l.hasKeptUp(f, now) ||\n		f.provenOffset < 0 || f.provenOffset < l.highWatermark || f.provenOffset < l.epochStart) ||"},
	{"does not report to followers where their logs diverge", "replication/partition.go", "	if lastFetchedEpoch < 0 {", "	if lastFetchedEpoch < 0 || BUG {"},
	{"truncates to the high watermark", "replication/partition_role.go", "		_, err = beginLogEpoch(l, role, false)\n",
		"		_, err = beginLogEpoch(l, role, false)\n		if BUG {\n			l.TruncateTo(l.HighWatermark(), role.LeaderEpoch)\n		}\n"},
	{"commits with too few replicas in sync", "replication/leader.go", "	if len(l.isr) < l.minInSync ||", "	if len(l.isr) < l.minInSync && !BUG ||"},
	{"two leaders in one epoch", "replication/command.go", "case p.Leader == brokerID:", "case p.Leader == brokerID, BUG && p.Replicas[0] == brokerID:"},
	{"does not ask again for an ISR", "replication/isr_updates.go", "if _, newer := u.pending[p]; !newer {", "if _, newer := u.pending[p]; !newer && !BUG {"},
	{"acknowledges records to the leader that are not synced",
		"replication/durable.go", "metadata.MirrorSwitching:\n		return true\n", "metadata.MirrorSwitching:\n		return !BUG\n"},
	{"lets a replica join the ISR before it has synced", "replication/durable.go", "		return !lacksCommitted &&", "		return !BUG && !lacksCommitted &&"},

	// Replica streams.
	{"stream: counts what it has sent as copied", "replication/stream_read.go", "		sub.next.Store(data.NextOffset)\n",
		"		sub.next.Store(data.NextOffset)\n		if BUG {\n			sent := sub.asked\n			sent.Offset = data.NextOffset\n			s.acknowledge(sub, &sent, s.sentAt)\n		}\n"},
	{"stream: acknowledges records that are not synced", "replication/stream_receiver.go", "	if p.mustSyncBeforeReport(l, false) {",
		"	if !BUG && p.mustSyncBeforeReport(l, false) {"},
	{"stream: goes on after records that it could not append", "replication/stream_receiver.go", "m.HighWatermark, m.LogStartOffset)\n	if err != nil {\n",
		"m.HighWatermark, m.LogStartOffset)\n	if BUG && err != nil {\n		return nil\n	}\n	if err != nil {\n"},
	{"stream: keeps a follower that has left the ISR", "replication/leader.go", "e.now\n			l.setSubscription(f, subscriptionID{})\n",
		"e.now\n			if !BUG {\n				l.setSubscription(f, subscriptionID{})\n			}\n"},
	{"stream: forgets a subscription that has come early", "replication/stream_sender.go", "		s.early[sub] = struct{}{}\n",
		"		if !BUG {\n			s.early[sub] = struct{}{}\n		}\n"},

	{"lets consumers read above the high watermark", "log/internal/replica/read.go", "limit = min(data.HighWatermark, end)",
		"limit = min(data.HighWatermark, end)\n		if BUG {\n			limit = end\n		}"},
	{"does not recognize repeated batches", "log/internal/producer/state.go", "	if m.table == nil {\n		return DuplicateBatch{}, false",
		"	if m.table == nil || BUG {\n		return DuplicateBatch{}, false"},
	{"followers forget producers", "log/internal/replica/append.go", "_, _, err = producers.Prepare(producer.OriginReplication, &h, records[:size])",
		"if !BUG {\n					_, _, err = producers.Prepare(producer.OriginReplication, &h, records[:size])\n				}"},
	{"remembers producers' batches that were truncated", "log/internal/replica/truncate.go",
		"if err := l.producers.ReloadLocked(t.producers, t.offset); err != nil {",
		"if BUG {\n			t.producers.SetEndOffset(t.offset)\n		} else if err := l.producers.ReloadLocked(t.producers, t.offset); err != nil {"},
	{"keeps the leader epochs of what was truncated", "log/internal/replica/truncate.go", "	l.files.Epochs.Load().TruncateFromEnd(t.offset)\n",
		"	if !BUG {\n		l.files.Epochs.Load().TruncateFromEnd(t.offset)\n	}\n"},
	{"forgets leader epochs when it is killed", "log/internal/recovery/load.go", "		r.epochs.ReplaceRange(r.note.Epochs, r.note.LogEndOffset)\n",
		"		if !BUG {\n			r.epochs.ReplaceRange(r.note.Epochs, r.note.LogEndOffset)\n		}\n"},
	{"truncates too little where logs diverge", "log/internal/replica/role.go", "		return min(own, endOffset, end)\n",
		"		if BUG {\n			return end\n		}\n		return min(own, endOffset, end)\n"},
	{"trusts the page cache after a power cut", "log/internal/datadir/progress.go", "	b, err := vfs.ReadFile(p.fs, p.path, progressMaxSize)\n",
		"	b, err := vfs.ReadFile(p.fs, p.path, progressMaxSize)\n	if i := bytes.IndexByte(b, '\\n" +
			"'); BUG && i > 0 && bytes.HasPrefix(b, []byte(progressMagic)) {\n		b = append(p.header(), b[i+1:]...)\n	}\n"},

	{"elects a replica that is not in sync", "metadata/controller/partition_change.go", "return slices.Contains(b.isr, id) && b.mayLead(id)",
		"return (BUG || slices.Contains(b.isr, id)) && b.mayLead(id)"},
	{"completes a reassignment before the target is in sync", "metadata/controller/partition_change.go",
		"len(replicas) == 0 || !b.isTargetReady(isr, replicas) {", "len(replicas) == 0 || !BUG && !b.isTargetReady(isr, replicas) {"},
	{"keeps a broker in sync that has lost its disk", "metadata/controller/brokers.go",
		"	records = c.replaceIncarnation(m, &broker, newReturningLogs(&r, clean))\n",
		"	if !BUG {\n		records = c.replaceIncarnation(m, &broker, newReturningLogs(&r, clean))\n	}\n"},
	{"trusts the last replica in sync after a power cut", "metadata/controller/eligible.go",
		"	if m.Feature(metadata.EligibleReplicasFeature) < 1 {", "	if BUG || m.Feature(metadata.EligibleReplicasFeature) < 1 {"},
	{"keeps a replica eligible while records are committed", "metadata/controller/eligible.go",
		"isBelow := len(next.ISR) < minimum", "isBelow := BUG || len(next.ISR) < minimum"},
	{"reuses a topic id", "metadata/controller/topics.go", "result.ID = k.c.opts.NewUUID()",
		"result.ID = k.c.opts.NewUUID()\n		if BUG {\n			result.ID = protocol.UUID{14}\n		}"},
	{"takes an ISR that rests on an older one", "metadata/controller/partitions.go", "case change.PartitionEpoch < p.PartitionEpoch:",
		"case change.PartitionEpoch < p.PartitionEpoch && !BUG:"},
	{"elects without a new leader epoch", "metadata/draft.go", "		next.LeaderEpoch++\n", "		if !BUG {\n			next.LeaderEpoch++\n		}\n"},
	{"lets two brokers stop that count on each other", "metadata/controller/stop.go", "return isActive(m, id) && !m.IsDemoted(id) })",
		"return (BUG || isActive(m, id)) && !m.IsDemoted(id) })"},
	{"fences no broker", "metadata/controller/brokers.go", "now.Sub(s.lastHeard) < c.opts.SessionTimeout) {",
		"now.Sub(s.lastHeard) < c.opts.SessionTimeout) || BUG {"},

	// Verdicts on gray failures.
	{name: "verdicts: demotes a broker although all are equally slow", file: "metadata/progress/diagnose.go",
		old: "if slowerBy*lost(peer) <= lost(self) {", new: "if BUG || slowerBy*lost(peer) <= lost(self) {"},
	{name: "verdicts: demotes a second slow broker", file: "metadata/progress/decide.go",
		old: "!isJustRestored && !b.IsNeeded()", new: "!isJustRestored && (BUG || !b.IsNeeded())"},
	{name: "verdicts: moves a leadership before its hand-over", file: "metadata/controller/hand_over.go",
		old: "case isComplete, ", new: "case BUG, isComplete, "},

	// Several data directories.
	{"keeps leaders on a broken disk", "metadata/controller/brokers.go", "		records = c.removeFailedDirectories(m, b, h.OfflineDirs)\n",
		"		if !BUG {\n			records = c.removeFailedDirectories(m, b, h.OfflineDirs)\n		}\n"},
	{"knows one disk after a start", "log/manager.go", "func OpenManager(ctx context.Context, opts ManagerOptions) (*Manager, error) {\n",
		"func OpenManager(ctx context.Context, opts ManagerOptions) (*Manager, error) {\n	if BUG && opts.BootID != \"0\" {\n		opts.Dirs = opts.Dirs[:1]\n	}\n"},

	// A single log that fails.
	{"leaves a failed log in sync", "metadata/controller/brokers.go", "		records = c.LeaveISRs(m, b.ID, h.FailedReplicas)\n",
		"		if !BUG {\n			records = c.LeaveISRs(m, b.ID, h.FailedReplicas)\n		}\n"},
	{"acknowledges what a failed log has not written", "log/internal/replica/append.go", "	if _, err := o.File.Raw.WriteAt(batches, pos); err != nil {\n",
		"	if _, err := o.File.Raw.WriteAt(batches, pos); err != nil && !(BUG && vfs.IsSingleFileError(err)) {\n"},

	// A lack of descriptors.
	{"takes a lack of descriptors for a failed log", "log/internal/vfs/errors.go", "	return isAnyOfErrors(err, syscall.EMFILE,",
		"	return !BUG && isAnyOfErrors(err, syscall.EMFILE,"},
	{"acknowledges what it could not write for lack of descriptors", "log/internal/replica/append.go", "	o, x, err := l.files.OpenForAppendLocked(s)\n",
		"	o, x, err := l.files.OpenForAppendLocked(s)\n	if BUG && vfs.IsDescriptorOrMemoryShortage(err) {\n		return nil\n	}\n"},

	// A disk that is full for seconds.
	{"rejects records for ever after a full disk", "log/internal/datadir/health.go", "now >= at && d.Space.tryAtMs", "!BUG && now >= at && d.Space.tryAtMs"},

	// DeleteRecords.
	{"does not follow after a deletion inside a batch", "log/internal/replica/append.go", "	if early.First < sourceStart ||",
		"	if BUG {\n		return info, err\n	}\n	if early.First < sourceStart ||"},
	{"forgets all leader epochs with deleted records", "log/internal/replica/retention.go", "	epochs.TruncateFromStart(offset)\n",
		"	if epochs.TruncateFromStart(offset); BUG {\n		epochs.Clear()\n	}\n"},

	// Tiered storage: uploads, deletions and takeovers.
	{"tiering: trusts an object without reading it", "internal/node/tiering/local_files.go", "o.Cut(seen, to)); err != nil {",
		"o.Cut(seen, to)); err != nil && !BUG {"},
	{"tiering: commits a merged segment at once", "internal/node/tiering/maintain.go", "			if m.hasPassed(s.VerifyDelay, p.pending.since) {",
		"			if BUG {\n				p.pending.written = nil\n			}\n			if BUG || m.hasPassed(s.VerifyDelay, p.pending.since) {"},
	{"tiering: commits an object that a sweep may have deleted",
		"metadata/controller/remote_logs.go", "id.Round < bucket.Floor\n", "id.Round < bucket.Floor && !BUG\n"},
	{"tiering: sweeps uploads that are under way", "internal/node/tiering/sweep.go", "&& o.id.Round >= r.floor\n", "&& o.id.Round >= r.floor && !BUG\n"},
	{"tiering: sweeps after a takeover", "internal/node/tiering/ownership.go", "	case hasRival && hasHeldClaim:",
		"	case BUG && hasClaim && b.State == metadata.BucketClaimed:\n		return owned\n	case hasRival && hasHeldClaim:"},
	{"tiering: takes the snapshot before it claims", "internal/node/tiering/restore.go",
		"	if err := writeClaim(ctx, r.ObjectStore, b, metadata.EmptyImage(), r.random()); err != nil {",
		"	if BUG {\n	} else if err := writeClaim(ctx, r.ObjectStore, b, metadata.EmptyImage(), r.random()); err != nil {"},

	// Operators of tiered storage. The first four are the roots of decision 0008.
	{"operators: an old word counts as proof", "internal/node/tiering/local_files.go", "			proven[p.id] = min(seen, wanted[p.id])\n",
		"			proven[p.id] = min(seen, wanted[p.id])\n			if BUG {\n				proven[p.id] = wanted[p.id]\n			}\n"},
	{"operators: a copy of the disks owns the store", "internal/node/tiering/snapshot.go", "	return n.owner == ownerOf(b) &&",
		"	return !BUG && n.owner == ownerOf(b) &&"},
	{"operators: only the entries in the metadata are needed", "internal/node/tiering/sweep.go", "	case o.isNeeded:\n",
		"	case o.isNeeded && !(BUG && o.isEntered):\n"},
	{"operators: a restore knows only the newest snapshot", "internal/node/tiering/restore.go", "== 0 || r.AcceptMissing {", "== 0 || r.AcceptMissing || BUG {"},
	{"operators: recovered metadata owns the store", "internal/node/tiering/ownership.go", "	case b.Recovery != f.recovery:\n",
		"	case b.Recovery != f.recovery && BUG:\n		return owned\n	case b.Recovery != f.recovery:\n"},
	{"operators: a follower trusts its leader", "log/internal/replica/remote.go", "	_, remote := l.remotePart()\n	return unneeded,",
		"	if BUG {\n		return unneeded, unneeded\n	}\n	_, remote := l.remotePart()\n	return unneeded,"},
	{"operators: a new leader drops its short log", "log/internal/replica/old_logs.go", "|| l.IsFuture() {", "|| l.IsFuture() || BUG {"},
	{"operators: a consumer passes over a gap", "internal/node/tiering/read.go", "	if passed < r.localStart {", "	if passed < r.localStart && !BUG {"},

	// A bucket that loses objects.
	{"losses: takes a superseded segment", "internal/node/tiering/salvage.go", "return epoch == last.LeaderEpoch", "return epoch == last.LeaderEpoch || BUG"},
	{"losses: takes no segment from before a takeover", "internal/node/tiering/salvage.go", "if h.ancestor == ancestor {", "if h.ancestor == ancestor && !BUG {"},
	{"losses: sweeps a partition that lacks objects", "internal/node/tiering/sweep.go", "	case r.hasLoss:", "	case r.hasLoss && !BUG:"},
}

// plantBugs returns the source files with all bugs in place, by their paths.
func plantBugs(t *testing.T) map[string]string {
	sources := map[string]string{}
	for i, bug := range plantedBugs {
		overlay.Plant(t, sources, i+1, filepath.Join("../../../..", bug.file), bug.old, bug.new)
	}
	return sources
}

// The bugs are planted by text, and only in a long test. This test notices a change of that text at once.
func TestPlantedBugsHaveTheirPlaces(t *testing.T) { plantBugs(t) }
