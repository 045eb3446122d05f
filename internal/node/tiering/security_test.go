package tiering

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// giveNodeAKey returns a function that makes the cluster use the key.
func (p *tieredPartition) giveNodeAKey() (use func()) {
	other := newTieredPartition(p.t, true)
	p.empty, p.opts.OperatorKeys = other.empty, other.opts.OperatorKeys
	p.record()
	return func() { p.record(p.image.Load().RotationRecords(p.opts.OperatorKeys.Known()[0], keys.New())...) }
}

func (p *tieredPartition) makeCompacted() {
	p.setTiered("false")
	cfg := *p.config
	cfg.RemoteStorage, cfg.Compact = false, true
	p.log.SetConfig(&cfg)
}

// produceSegment appends a record whose timestamp begins a new segment.
func (p *tieredPartition) produceSegment() {
	p.now = p.now.Add(8 * 24 * time.Hour)
	p.append(protocol.BatchOptions{}, protocol.Record{Timestamp: p.now.UnixMilli(), Key: []byte("k"), Value: []byte("secret")})
}

func TestClusterWithAKeyDecodesNoCheckpointInClear(t *testing.T) {
	p := newTieredPartition(t, true)
	_, err := p.sweep()
	p.must(err)
	gc := p.image.Load().BucketOwnership().GCSnapshot
	f := framer{name: gc.Key}
	p.objects.all[f.name] = f.appendFrame([]byte{clearSnapshot}, bytes.Repeat([]byte("x"), int(gc.Size)-5))
	if _, err := p.restorer().Inspect(t.Context()); err == nil || errors.Is(err, metadata.ErrCorruptRecord) {
		t.Errorf("the restore: %v", err)
	}
	if _, err := p.sweep(); err != nil {
		t.Errorf("the sweep: %v", err)
	}
}

func TestNodeWithAKeyWritesNothingInClear(t *testing.T) {
	p := newTieredPartition(t, false)
	use := p.giveNodeAKey()
	p.produce(1, 10)
	copyErr := p.passMinute()
	if _, err := p.WriteMetadataSnapshot(t.Context()); err == nil || copyErr == nil || len(p.objects.all) > 0 {
		t.Errorf("%d objects, %v, %v", len(p.objects.all), copyErr, err)
	}
	use()
	p.copyAndCheckpoint()
}

func TestFirstKeyReplacesWholeCopiesInClear(t *testing.T) {
	p := newTieredPartition(t, false)
	p.makeCompacted()
	p.produceSegment()
	for _, next := range []func(){func() { p.giveNodeAKey()() }, func() {}} {
		copyErr := p.passMinute()
		if left, err := p.sweep(); left != 1 || err != nil || copyErr != nil {
			t.Fatalf("%d objects, %v, %v", left, copyErr, err)
		}
		next()
	}
	for key, body := range p.objects.all {
		if bytes.Contains(body, []byte("secret")) || bytes.Contains(body, []byte("orders")) {
			t.Errorf("%s is in clear", key)
		}
	}
}

func TestProducerCannotKeepAWholeCopyGoing(t *testing.T) {
	p := newTieredPartition(t, false)
	p.makeCompacted()
	p.produceSegment()
	uploads := 0
	p.objects.afterPut = func() {
		uploads++
		if uploads < 100 {
			p.produceSegment()
		}
	}
	if _, err := p.BackUpOnce(t.Context()); err == nil || uploads >= 100 {
		t.Errorf("%d uploads, %v", uploads, err)
	}
}

// Each try leaves the whole log in the store as garbage, for more than a day.
func TestOutrunBackupIsNotRepeatedInEachPass(t *testing.T) {
	p := newTieredPartition(t, false)
	p.settings.BackupInterval = time.Second
	p.makeCompacted()
	p.produceKeys(4, 900_000)
	uploads := 0
	p.objects.afterPut = func() {
		uploads++
		p.append(protocol.BatchOptions{}, protocol.Record{Timestamp: p.now.AddDate(0, uploads, 0).UnixMilli(), Key: []byte("k")})
	}
	for range 3 {
		if _, err := p.BackUpOnce(t.Context()); !errors.Is(err, errOutrun) || uploads > maxCatchUps+1 {
			t.Fatalf("%d uploads, %v", uploads, err)
		}
		p.now = p.now.Add(time.Second)
	}
	p.objects.afterPut = nil
	p.now = p.now.Add(time.Second)
	if _, err := p.BackUpOnce(t.Context()); err != nil || p.remote().EndOffset() != p.log.LogEndOffset() {
		t.Errorf("the backup ends at %d, %v", p.remote().EndOffset(), err)
	}
}

func TestOutrunBackupsDoNotEndThePassOfOthers(t *testing.T) {
	calls := 0
	err := inParallel(make([]int, 100), 1, func(int) error {
		calls++
		return errOutrun
	})
	if calls != 100 || err != errOutrun {
		t.Errorf("%d of 100 partitions had their turn, %v", calls, err)
	}
}

// A short retention keeps the remote log short, however many small segments are uploaded.
func TestSmallSegmentsCannotKeepUploadsGoing(t *testing.T) {
	p := newTieredPartition(t, false)
	p.config.RetentionSize, p.config.LocalRetentionSize = 2000, -1
	p.log.SetConfig(p.config)
	at, uploads := p.now, 0
	p.objects.afterPut = func() { uploads++ }
	for more := true; more; {
		for range objectsPerTurn + 1 {
			at = at.AddDate(0, 1, 0)
			p.append(protocol.BatchOptions{}, protocol.Record{Timestamp: at.UnixMilli()})
		}
		var err error
		more, err = p.UploadOnce(t.Context())
		p.must(err)
		if uploads > 2*maxSegmentsAtTop {
			t.Fatalf("%d uploads without a pause", uploads)
		}
	}
}

// A producer chooses the size of a frame by that of its batch. A fetch with a small limit then takes nothing of it.
func TestLargeFrameCannotHoldTheWholeCache(t *testing.T) {
	var begun []func()
	c := newCache(1<<20, func(run func()) { begun = append(begun, run) })
	ask := func(principal string, size int64) (*entry, error) {
		run := func([]byte) (frame, error) { return frame{}, nil }
		return c.get(download{id: frameID{pos: size}, size: size, principal: principal, wake: func() {}, run: run})
	}
	ask("greedy", 2<<20)
	begun[0]()
	e, err := ask("greedy", 2<<20)
	if err != nil {
		t.Fatal(err)
	}
	c.release(e, false)
	ask("other", 100)
	if len(begun) != 2 {
		t.Error("another principal gets no room")
	}
}

func TestDownloadsOfOnePrincipalAreBounded(t *testing.T) {
	var begun []func()
	c, pos := newCache(128<<20, func(run func()) { begun = append(begun, run) }), int64(0)
	begins := func(reader string) bool {
		before := len(begun)
		pos++
		c.get(download{id: frameID{pos: pos}, size: 100, principal: reader, wake: func() {}, run: func([]byte) (frame, error) { return frame{}, nil }})
		return len(begun) > before
	}
	for begins("greedy") {
	}
	if len(begun) > 1000 || !begins("other") {
		t.Errorf("%d downloads are under way", len(begun))
	}
	begun[0]()
	if !begins("greedy") {
		t.Error("a finished download still counts")
	}
}

func TestEverySpellingOfTrueKeepsTheCopies(t *testing.T) {
	p := newTieredPartition(t, false)
	p.copyAndCheckpoint()
	for _, value := range []string{"TRUE", " true\n", "true\x01"} {
		p.setTiered(value)
		if !config.IsTiered(map[string]string{config.RemoteTopicKey: value}) || len(p.remoteLog(ordersID).Objects) == 0 {
			t.Errorf("%q ends tiering", value)
		}
	}
}

// A producer can begin a local segment with each batch.
func TestManySmallSegmentsShareObjects(t *testing.T) {
	p := newTieredPartition(t, false)
	for range 300 {
		p.produceSegment()
	}
	want, _ := p.readAll(blockSize)
	for more := true; more; {
		var err error
		more, err = p.UploadOnce(t.Context())
		p.must(err)
	}
	if got := len(p.remote().Objects); got > maxSegmentsAtTop+1 {
		t.Errorf("%d objects", got)
	}
	p.offload()
	p.wantRecords(want)
}

// Without a key, any writer of the store can make a manifest.
func TestManifestCannotMakeAWalkEndless(t *testing.T) {
	manifest := &metadata.RemoteObject{Height: 1, EndOffset: 10, ObjectSize: 100}
	if _, err := parseManifest(encodeManifest([]*metadata.RemoteObject{manifest}), manifest); err != errDamaged {
		t.Errorf("a manifest that lists itself: %v", err)
	}
}

func FuzzParseManifest(f *testing.F) {
	f.Add(encodeManifest([]*metadata.RemoteObject{{EndOffset: 5, IndexPos: 100, ObjectSize: 120}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		children, err := parseManifest(b, &metadata.RemoteObject{Height: 2, BaseOffset: 2, EndOffset: 1000})
		if err == nil && metadata.CheckRemoteObjects(children) != nil {
			t.Errorf("%+v are not in order", children)
		}
	})
}

func FuzzParseObjectKey(f *testing.F) {
	f.Add(ObjectKey(ordersID, &metadata.RemoteObject{ID: metadata.ObjectID{Generation: 1, Round: 2, Random: 3}, BaseOffset: 4, EndOffset: 5}))
	f.Fuzz(func(t *testing.T, key string) {
		if p, name, ok := parseObjectKey(key); ok && name.key(p) != key {
			t.Errorf("%q is read as %q", key, name.key(p))
		}
	})
}
