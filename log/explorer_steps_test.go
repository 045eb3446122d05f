package log

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/replay"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// This file has the steps of the explorer: what a broker does with its logs. Each step widens what the model allows before
// the operation begins, and narrows it when the operation has returned.

// resume does for one partition what the broker does at its start, and checks the log.
func (p *process) resume(part *partitionModel) *violation {
	p.m.DeleteFuture(part.tp)
	l := p.m.Get(part.tp)
	if part.deleting {
		p.m.Delete(part.tp)
		return p.create(part)
	}
	if l == nil {
		return violationf("a log is gone or offline after a start", "%v; %d was durable", p.m.CheckAbsent(part.tp), part.durable)
	}
	if l.TopicID() != part.id || l.Err() != nil {
		return violationf("a log is gone or offline after a start", "topic id %v: %v", l.TopicID(), l.Err())
	}
	p.tracef("%v is %d..%d in %s", part.tp, l.LocalStartOffset(), l.LogEndOffset(), l.Dir())
	p.checkCheckpoints(part, l)
	lost, f := part.adopt(l)
	if f != nil {
		return f
	}
	part.epoch++
	l.BecomeFollower(part.epoch)
	if len(lost) > 0 {
		part.batches, part.end = append(part.batches, lost...), lost[len(lost)-1].last+1
		part.committed = part.end
	}
	for _, b := range lost {
		if !p.retry(part, "append", func() error { return errorOf(l.AppendFetched(b.raw, 0, part.epoch)) }) {
			return nil
		}
		part.written = b.last + 1
	}
	// The check needs the high watermark at the end. In half of the starts it waits for that.
	if !p.isCopy && (p.concurrent || p.r.IntN(2) == 0) {
		part.committed = max(part.committed, l.HighWatermark())
		p.commit(part, l, part.committed)
		return nil
	}
	p.commit(part, l, l.LogEndOffset())
	return part.check(l, p.r)
}

// create makes a new log for a partition that has none.
func (p *process) create(part *partitionModel) *violation {
	*part = partitionModel{tp: part.tp, id: part.id, config: part.config, epoch: part.epoch + 1,
		deleting: true, truncations: part.truncations&^1 + 2, unclean: part.unclean&^1 + 2}
	if p.has["enospc"] || p.has["emfile"] || p.has["eio"] {
		part.rememberedFrom = math.MaxInt64 // retention does not wait for a snapshot that cannot be written
	}
	var l *Log
	since := p.disk.Seq()
	if !p.retry(part, "create", func() (err error) {
		l, err = p.m.Create(part.tp, part.id, part.config, "")
		return err
	}) {
		return nil
	}
	part.deleting = false
	p.checkSynced("a creation", since, l.Dir())
	p.checkCheckpoints(part, l)
	l.BecomeFollower(part.epoch)
	return nil
}

// checkCheckpoints asserts that no checkpoint on the disk has an offset above the log's own. It is called after the operations
// that lower offsets. A start on a full disk is exempt, because it rejects appends until it has written the checkpoints.
func (p *process) checkCheckpoints(part *partitionModel, l *Log) {
	d := filesOf(l).DataDir
	if p.concurrent || !d.Claimed.Load() {
		return
	}
	limits := map[string]int64{RecoveryPointCheckpointName: diskOf(l).RecoveryPoint(), LogStartCheckpointName: l.LocalStartOffset()}
	if p.failUntil.IsZero() { // after an error, these two are corrected later
		limits[HighWatermarkCheckpointName], limits[CleanerOffsetCheckpointName] = l.HighWatermark(), l.LogEndOffset()
	}
	synced := p.disk.Synced()
	for _, name := range slices.Sorted(maps.Keys(limits)) {
		offsets, _ := checkpoint.NewFile(synced, d.Path+"/"+name).Read()
		if offsets[part.tp] > limits[name] {
			p.fail(part, violationf("a checkpoint is ahead of its log", "%s has %d, the log %d", name, offsets[part.tp], limits[name]))
		}
	}
}

// commit raises the high watermark.
func (p *process) commit(part *partitionModel, l *Log, to int64) {
	part.committed = max(part.committed, to)
	if part.config.RetentionSize >= 0 {
		part.maxStart = max(part.maxStart, part.committed)
	}
	l.RaiseHighWatermark(to, l.LeaderEpoch())
}

// retry repeats an operation while space or descriptors are lacking, as a client or a follower does.
func (p *process) retry(part *partitionModel, what string, do func() error) bool {
	for try := 0; p.isRunning(); try++ {
		err := do()
		if err == nil {
			return true
		}
		p.tracef("  %s: %v", what, err)
		if !p.diskFailed && (try == 30 || !errors.Is(err, protocol.ErrKafkaStorageError)) {
			p.fail(part, violationf("an operation keeps failing", "%s: %v", what, err))
		}
		if p.diskFailed && try == 30 {
			p.die("gives up")
		}
		time.Sleep(time.Second)
		if !p.concurrent {
			p.m.RunUrgent()
		}
	}
	return false
}

// step does what a leader or a follower does with its log.
func (p *process) step(i int) {
	part := p.parts[i]
	p.gates[i].RLock()
	defer p.gates[i].RUnlock()
	l := p.m.Get(part.tp)
	if l == nil || !p.retry(part, "wait", l.Err) {
		return
	}
	end, since := l.LogEndOffset(), p.disk.Seq()
	switch n := p.r.IntN(100); {
	case n < 55:
		p.append(part, l)
		if p.has["durable"] && p.r.IntN(3) > 0 {
			p.waitDurable(part, l)
		}
		if p.r.IntN(3) == 0 {
			p.commit(part, l, l.LogEndOffset())
		}
	case n < 65:
		_, to := part.below(end - p.r.Int64N(6))
		p.commit(part, l, to)
	case n < 70 && p.has["flush"]:
		p.tracef("%v flush at %d", part.tp, end)
		written := part.written
		if l.Flush() == nil {
			part.durable = max(part.durable, written)
			p.checkSynced("a flush", since, l.Dir())
		}
	case n >= 70 && n < 74:
		part.epoch++
		p.tracef("%v leads in epoch %d", part.tp, part.epoch)
		p.retry(part, "lead", func() error { _, err := l.BecomeLeader(part.epoch); return err })
	case n >= 74 && n < 83 && p.has["truncate"]:
		p.truncate(part, l)
	case n >= 83 && n < 87 && p.has["deleterecords"] && !part.config.Compact:
		p.deleteRecords(part, l)
	case n == 87 && p.has["delete"]:
		p.tracef("%v is deleted and created", part.tp)
		p.aimFaults(8)
		part.deleting, part.waiting = true, nil
		part.truncations, part.unclean = part.truncations+1, part.unclean+1
		p.m.Delete(part.tp)
		p.checkSynced("a deletion", since, "")
		if p.r.IntN(2) == 0 {
			part.id[3]++
		}
		p.create(part)
	case n >= 88 && n < 92 && !p.concurrent && p.failWith == nil && !p.diskFailed && l.HighWatermark() == end:
		p.fail(part, part.check(l, p.r))
	}
}

func (p *process) deleteRecords(part *partitionModel, l *Log) {
	start, since := l.LocalStartOffset(), p.disk.Seq()
	to := start + p.r.Int64N(max(0, l.HighWatermark()-start)+1)
	_, whole := part.below(to)
	if !p.has["inbatch"] {
		to = whole
	}
	part.maxStart = max(part.maxStart, to)
	p.tracef("%v deletes below %d", part.tp, to)
	if _, err := l.DeleteRecordsTo(to); err == nil && to > start {
		part.minStart = to
		p.checkSynced("DeleteRecords", since, "")
	}
}

// append writes one batch as the leader, or up to three as a follower.
func (p *process) append(part *partitionModel, l *Log) {
	count, leads, end := 1, l.LeadsIn(l.LeaderEpoch()), l.LogEndOffset()
	if !leads {
		count = 1 + p.r.IntN(3)
	}
	var raw []byte
	var b *modelBatch
	for ; count > 0 && len(raw) < 250; count-- {
		b = part.next(p.r, end, max(l.LocalStartOffset(), part.maxStart), p.has["txn"], &p.serial)
		part.batches, raw, end = append(part.batches, b), append(raw, b.raw...), b.last+1
		p.tracef("%v append %d..%d epoch %d leader %v producer %d sequence %d txn %v marker %v commit %v",
			part.tp, b.base, b.last, b.epoch, leads, b.producer, b.sequence, b.txn, b.marker, b.commit)
	}
	part.end = end
	if p.r.IntN(4) == 0 {
		p.aimFaults(4)
	}
	if p.retry(part, "append", func() (err error) {
		if l.LogEndOffset() == end {
			return l.Err()
		}
		if !leads {
			_, err = l.AppendFetched(raw, 0, part.epoch)
			return err
		}
		opts, sent := AppendOptions{RequestVersion: 11, LeaderEpoch: part.epoch}, bytes.Clone(raw)
		binary.BigEndian.PutUint64(sent, 0)
		if b.marker {
			opts.Origin = OriginCoordinator
		}
		info, err := l.Append(sent, opts)
		if err == nil && (info.Duplicate || info.FirstOffset != b.base) {
			p.fail(part, violationf("a new batch is taken for a duplicate", "%+v", info))
		}
		return err
	}) {
		part.written = end
	}
}

// waitDurable asks for the acknowledgement of a producer that waits for the disk.
func (p *process) waitDurable(part *partitionModel, l *Log) {
	offset, done := new(part.written), make(chan struct{})
	part.waiting = append(part.waiting, offset)
	l.WaitDurable(*offset, func(err error) {
		if err == nil && slices.Contains(part.waiting, offset) {
			p.tracef("%v is durable below %d", part.tp, *offset)
			part.durable = max(part.durable, *offset)
		}
		close(done)
	})
	if p.concurrent && p.r.IntN(2) == 0 {
		select {
		case <-done:
		case <-time.After(time.Minute):
			if p.isRunning() {
				p.fail(part, violationf("an acknowledgement never comes", "for %d", *offset))
			}
		}
	}
}

// truncate follows a new leader whose log is shorter, or begins after the end of this one.
func (p *process) truncate(part *partitionModel, l *Log) {
	part.epoch++
	l.BecomeFollower(part.epoch)
	end, since := l.LogEndOffset(), p.disk.Seq()
	to, fully := max(0, end-1-p.r.Int64N(12)), p.r.IntN(8) == 0 && !part.config.Compact
	kept, last := part.below(to)
	if !p.has["inbatch"] {
		to = last
	}
	if fully {
		to, kept, last = end+1+p.r.Int64N(5), nil, 0
	} else if last < part.committed && (!p.has["unclean"] || part.config.Compact) {
		return
	}
	p.tracef("%v truncate to %d, fully %v", part.tp, to, fully)
	p.aimFaults(16)
	if p.r.IntN(2) == 0 { // a follower goes on at once
		defer func() {
			if p.isRunning() && l.Err() == nil {
				p.append(part, l)
				if p.has["durable"] {
					p.waitDurable(part, l)
				}
			}
		}()
	}
	if fully || last < part.committed {
		part.rememberedFrom = max(part.rememberedFrom, end)
		part.unclean++
		defer func() { part.unclean++ }()
	}
	part.truncations++
	if to < l.LocalStartOffset() {
		last = 0
	}
	part.written, part.durable, part.minStart, part.end = min(part.written, last), min(part.durable, last), 0, max(part.end, to)
	for _, offset := range part.waiting {
		*offset = min(*offset, last)
	}
	if fully || to < max(part.maxStart, l.LocalStartOffset()) {
		part.maxStart = max(part.maxStart, part.end)
	}
	if p.retry(part, "truncate", func() (err error) {
		if l.Err() != nil || l.LogEndOffset() == to {
			return l.Err()
		}
		if fully {
			return l.TruncateFullyAndStartAt(to, part.epoch)
		}
		_, err = l.TruncateTo(to, part.epoch)
		return err
	}) {
		part.batches, part.end, part.committed, part.maxStart = kept, to, min(part.committed, to), min(part.maxStart, to)
		if fully {
			part.committed = to
		}
		part.maxStart = max(part.maxStart, min(l.LocalStartOffset(), to))
		if to != end {
			_, part.written = part.below(to)
			part.durable = part.written
			p.checkSynced("a truncation", since, l.Dir())
			p.checkCheckpoints(part, l)
		}
	}
	part.truncations++
}

// compactOnce runs one pass. It may fail for an injected error, but no history damages a batch or a transaction index.
func (p *process) compactOnce() {
	_, err := p.m.Cleaner().CleanOnce(context.Background())
	if errors.Is(err, index.ErrCorruptTxnIndex) || errors.Is(err, segment.ErrBatchOffsets) {
		p.fail(p.parts[0], violationf("compaction finds damage", "%v", err))
	}
}

// background runs some of the tasks that the goroutines of a manager run.
func (p *process) background() {
	tasks := []struct {
		name string
		run  func()
	}{
		{"urgent", p.m.RunUrgent}, {"progress", func() { p.m.RunProgress() }}, {"progress", func() { p.m.RunProgress() }}, {"checkpoint", p.m.RunCheckpoint},
		{"start checkpoint", p.m.RunStartCheckpoint}, {"watermarks", p.m.RunWatermarkCheckpoint}, {"rolled flush", p.m.RunRolledFlush},
		{"retention", p.m.RunRetention}, {"deletions", p.m.RunDeletions}, {"idle close", p.m.RunIdleClose},
		{"compaction", p.compactOnce}, {"compaction", p.compactOnce},
		{"a second passes", func() { time.Sleep(time.Second) }},
		{"producers expire", func() { time.Sleep(producerExpiration + time.Second); p.m.RunProducerExpiration() }},
		{"snapshots", func() {
			for _, l := range p.m.currentLogs() {
				producersOf(l).SnapshotBytes += replay.SnapshotEvery / 2
			}
		}},
	}
	for range 1 + p.r.IntN(3) {
		task := tasks[p.r.IntN(len(tasks))]
		p.tracef("%s", task.name)
		since := p.disk.Seq()
		task.run()
		if task.name != "progress" { // its producer snapshots are as lazy as the appends that they describe
			p.checkSynced(task.name, since, "")
		}
	}
}

// read is a consumer with read_committed that runs beside everything else.
func (p *process) read(i int) {
	part := p.parts[i]
	l, before, truncations, unclean := p.m.Get(part.tp), part.batches, part.truncations, part.unclean
	if l == nil {
		return
	}
	at := max(l.LocalStartOffset(), l.LastStableOffset()-p.r.Int64N(30))
	served, data, err := fetchBatches(l, at, 1+p.r.IntN(1000), UpToLastStable)
	if unclean != part.unclean || unclean%2 == 1 || part.deleting {
		return
	}
	var outside *OffsetOutOfRangeError
	if err != nil && !errors.As(err, &outside) && !errors.Is(err, ErrClosed) && p.failUntil.IsZero() && truncations == part.truncations && truncations%2 == 0 {
		p.fail(part, violationf("a read fails", "beside other work, at %d: %v", at, err))
	}
	if err != nil {
		return
	}
	was, _ := outcomesOf(before)
	is, _ := outcomesOf(part.batches)
	for _, s := range committedOnly(served, data.AbortedTransactions) {
		if old, known := was[s.BaseOffset]; len(s.records) > 0 && is[s.BaseOffset] != txnCommitted && (!known || old != txnCommitted) {
			p.fail(part, violationf("uncommitted records are served beside other work", "at %d", s.BaseOffset))
		}
	}
}

// move is one step of a move between the data directories, as in broker/lifecycle/dir_moves.go.
func (p *process) move(i int) {
	part := p.parts[i]
	current, future := p.m.Get(part.tp), p.m.Future(part.tp)
	if !p.has["move"] || current == nil {
		return
	}
	if future == nil {
		if p.r.IntN(3) == 0 {
			p.tracef("%v begins to move", part.tp)
			since := p.disk.Seq()
			if future, err := p.m.CreateFuture(part.tp, map[string]string{"/a": "/b", "/b": "/a"}[current.DataDir()]); err == nil {
				p.checkSynced("the beginning of a move", since, future.Dir())
			}
		}
		return
	}
	p.tracef("%v move step", part.tp)
	more, err := copyToFuture(current, future)
	for err == nil && more && p.r.IntN(4) > 0 {
		more, err = copyToFuture(current, future)
	}
	if err == nil && !more && p.r.IntN(2) == 0 {
		err = future.Flush()
	}
	var swapped *Log
	if err == nil && !more {
		p.gates[i].Lock()
		p.aimFaults(12)
		part.rememberedFrom = max(part.rememberedFrom, current.LogEndOffset()) // the copy lacks the deleted batches
		for n := 0; n < 4 && err == nil && (n == 0 || more); n++ {
			more, err = copyToFuture(current, future)
		}
		if err == nil && future.LogEndOffset() >= current.LogEndOffset() && p.m.Future(part.tp) == future {
			since := p.disk.Seq()
			if swapped, err = p.m.SwapFuture(part.tp, func(*Log) { p.tracef("%v has moved", part.tp) }); swapped != nil {
				part.durable = part.written
				p.checkSynced("a move", since, swapped.Dir())
			}
		}
		p.gates[i].Unlock()
	}
	if swapped == nil && err != nil {
		p.tracef("  move: %v", err)
		p.m.DeleteFuture(part.tp)
	}
}

// copyToFuture copies the next batches of a move, and reports whether there were any.
func copyToFuture(current, future *Log) (more bool, err error) {
	truncations := current.Truncations()
	if err := future.TruncateDiverging(current); err != nil {
		return false, err
	}
	if start := current.LocalStartOffset(); future.LogEndOffset() < start {
		if err := future.TruncateFullyAndStartAt(start, future.LeaderEpoch()); err != nil {
			return false, err
		}
	}
	var b []byte
	data, err := current.ReadLocal(future.LogEndOffset(), int(current.Config().SegmentSize), UpToLogEnd, true)
	var outside *OffsetOutOfRangeError
	if errors.As(err, &outside) && outside.Asked < outside.LogStart {
		return copyToFuture(current, future)
	}
	if err == nil {
		b, err = data.Region.AppendStored(nil)
		data.Region.Release()
	}
	if current.Truncations() != truncations {
		return copyToFuture(current, future)
	}
	if err != nil || len(b) == 0 {
		return false, err
	}
	_, err = future.AppendFetched(b, data.LogStartOffset, future.LeaderEpoch())
	return true, err
}
