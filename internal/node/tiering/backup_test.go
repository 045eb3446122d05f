package tiering

import (
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// produceKeys appends batches of one record with about size bytes.
func (p *tieredPartition) produceKeys(count, size int) {
	for i := range count {
		p.append(protocol.BatchOptions{}, protocol.Record{Timestamp: p.now.UnixMilli(), Key: []byte{byte(i)}, Value: make([]byte, size)})
	}
}

func TestDecideBackup(t *testing.T) {
	const mb = 1 << 20
	for name, tt := range map[string]struct {
		change func(*backupFacts)
		want   backupStep
	}{
		"no change":                {func(*backupFacts) {}, backupIsCurrent},
		"the first backup":         {func(f *backupFacts) { f.remote.Objects = nil }, backupIsReplaced},
		"new records":              {func(f *backupFacts) { f.highWatermark = 110 }, backupAppends},
		"deleted records":          {func(f *backupFacts) { f.logStart = 10 }, backupAppends},
		"all records deleted":      {func(f *backupFacts) { f.logStart = 100 }, backupIsReplaced},
		"a new leader":             {func(f *backupFacts) { f.highWatermark = 90 }, backupWaits},
		"cleaned to a half":        {func(f *backupFacts) { f.logSize = 150 * mb }, backupIsCurrent},
		"cleaned to a quarter":     {func(f *backupFacts) { f.logSize = 75 * mb }, backupIsReplaced},
		"cleaned a month ago":      {func(f *backupFacts) { f.logSize, f.age = 299*mb, 30*day }, backupIsReplaced},
		"unchanged for a month":    {func(f *backupFacts) { f.age = 30 * day }, backupIsCurrent},
		"outdated":                 {func(f *backupFacts) { f.isOutdated = true }, backupIsReplaced},
		"another history":          {func(f *backupFacts) { f.hasDiverged = true }, backupIsReplaced},
		"that, soon after a full":  {func(f *backupFacts) { f.hasDiverged, f.age = true, time.Minute }, backupWaits},
		"a shorter log":            {func(f *backupFacts) { f.highWatermark, f.logEnd = 90, 90 }, backupIsReplaced},
		"a lost log":               {func(f *backupFacts) { f.highWatermark, f.logEnd = 10, 10 }, backupOutlivesLog},
		"far behind, not cleaned":  {func(f *backupFacts) { f.highWatermark, f.behind = 110, day }, backupAppends},
		"cleaned, not far behind":  {func(f *backupFacts) { f.highWatermark, f.cleanable = 110, 105 }, backupAppends},
		"tombstones may have gone": {func(f *backupFacts) { f.highWatermark, f.cleanable, f.behind = 110, 105, day }, backupIsReplaced},
	} {
		f := backupFacts{remote: &metadata.RemoteLog{Objects: []*metadata.RemoteObject{{EndOffset: 100, Size: 300 * mb}}},
			highWatermark: 100, logEnd: 110, logSize: 300 * mb, cleanable: 50, isInGrace: true, age: day, maxAge: maxBackupAge, deleteRetention: day}
		tt.change(&f)
		if got := decideBackup(f); got != tt.want {
			t.Errorf("%s: %d, want %d", name, got, tt.want)
		}
	}
}

func TestBackupCostsWhatChanges(t *testing.T) {
	p := newTieredPartition(t, false)
	p.makeCompacted()
	p.produceKeys(10, 100_000)
	p.must(p.passMinute())
	first := p.Copies.Bytes.Load()
	for i := range 100 {
		p.produceKeys(1, 10)
		if i%10 == 0 {
			p.elect()
		}
		p.must(p.passMinute())
	}
	if l := p.remote(); l.EndOffset() != 110 || l.Size() != p.log.Size() || len(l.Objects) > 2*shortLength || p.Copies.Bytes.Load() > first*11/10 {
		t.Errorf("%d objects up to offset %d, after uploads of %d and %d bytes", len(l.Objects), l.EndOffset(), first, p.Copies.Bytes.Load()-first)
	}
}

func TestLostBackupIsMadeAgain(t *testing.T) {
	p := newTieredPartition(t, false)
	p.makeCompacted()
	p.produceKeys(3, 10)
	p.must(p.passMinute())
	delete(p.objects.all, p.segmentKey(0))
	p.must(p.passMinutes(63))
	if p.objects.all[p.segmentKey(0)] == nil {
		t.Error("the store still lacks it")
	}
}

func TestTopicOptsOutOfTheBackup(t *testing.T) {
	p := newTieredPartition(t, false)
	p.makeCompacted()
	p.produceKeys(3, 10)
	p.must(p.passMinute())
	cfg := *p.log.Config()
	cfg.BackupDisabled = true
	p.log.SetConfig(&cfg)
	p.must(p.passMinute())
	if left, err := p.sweep(); left != 0 || err != nil {
		t.Errorf("%d objects, %v", left, err)
	}
}

func TestCommittedOffsetsAreNotNewerThanResults(t *testing.T) {
	p, id := newTieredPartition(t, false), protocol.UUID{2}
	p.config.LocalRetentionSize, p.settings.CopyInterval = -1, 10*time.Minute
	p.record(&metadata.TopicRecord{Name: metadata.OffsetsTopic, ID: id},
		&metadata.PartitionsRecord{TopicID: id, Partitions: []*metadata.Partition{{Replicas: []int32{0}, ISR: []int32{0}}}})
	results := p.log
	offsets, err := p.opts.Logs.Create(protocol.TopicPartition{Topic: metadata.OffsetsTopic}, id, log.DefaultConfig(), "")
	p.must(err)
	_, err = offsets.BecomeLeader(0)
	p.must(err)
	// The application writes a result and a commit each minute, so both have the same offset.
	var commits metadata.RemoteLog
	for range 35 {
		for _, p.log = range []*log.Log{results, offsets} {
			p.produceKeys(1, 10)
		}
		p.results = map[protocol.TopicPartition]int64{results.Partition(): results.HighWatermark()}
		p.must(p.passMinute())
		c, err := p.restorer().Inspect(t.Context())
		p.must(err)
		commits = c.Image.RemoteLog(idOf(offsets))
		if l := c.Image.RemoteLog(ordersID); commits.EndOffset() > l.EndOffset() {
			t.Fatalf("a restore has %d commits and %d results", commits.EndOffset(), l.EndOffset())
		}
	}
	if commits.EndOffset() < 20 {
		t.Errorf("a restore has %d commits", commits.EndOffset())
	}
}
