package tiering

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	roundTrip      = 80 * time.Millisecond
	defaultThreads = 10
)

// hookedStore calls before with each request, which fails if that does.
type hookedStore struct {
	objectstore.Store
	before func(method, key string) error
}

func (s hookedStore) Put(ctx context.Context, key string, body []byte) error {
	if err := s.before("PUT", key); err != nil {
		return err
	}
	return s.Store.Put(ctx, key, body)
}

func (s hookedStore) Read(ctx context.Context, key string, pos int64, dst []byte) error {
	if err := s.before("GET", key); err != nil {
		return err
	}
	return s.Store.Read(ctx, key, pos, dst)
}

func (s hookedStore) Scan(ctx context.Context, prefix string, visit func(objectstore.Object) error) error {
	if err := s.before("LIST", prefix); err != nil {
		return err
	}
	return s.Store.Scan(ctx, prefix, visit)
}

func (s hookedStore) Delete(ctx context.Context, key string) error {
	if err := s.before("DELETE", key); err != nil {
		return err
	}
	return s.Store.Delete(ctx, key)
}

// distant makes each request for records take one round trip.
func distant(store objectstore.Store) objectstore.Store {
	return hookedStore{store, func(_, key string) error {
		if strings.HasPrefix(key, dataPrefix) {
			time.Sleep(roundTrip)
		}
		return nil
	}}
}

// wantRounds fails if work waits for more round trips, one after the other. It needs the clock of synctest.
func wantRounds(t *testing.T, most int, work func()) {
	t.Helper()
	began := time.Now()
	work()
	if rounds := int(time.Since(began) / roundTrip); rounds > most {
		t.Errorf("%d round trips, want at most %d", rounds, most)
	}
}

// newWideTopic returns the leader of a second tiered topic, of which each stride-th partition has a record.
func newWideTopic(t *testing.T, partitions, stride int) *tieredPartition {
	p, id := newTieredPartition(t, false), protocol.UUID{2}
	p.opts.Metadata = liveMetadata{p}
	states := make([]*metadata.Partition, partitions)
	for n := range states {
		states[n] = &metadata.Partition{Replicas: []int32{0}, ISR: []int32{0}}
		var err error
		p.log, err = p.opts.Logs.Create(protocol.TopicPartition{Topic: "wide", Partition: int32(n)}, id, p.config, "")
		p.must(err)
		_, err = p.log.BecomeLeader(0)
		p.must(err)
		if n%stride == 0 {
			p.produce(1, 10)
		}
	}
	resource := metadata.ConfigResource{Type: metadata.TopicResource, Name: "wide"}
	p.record(&metadata.TopicRecord{Name: "wide", ID: id}, &metadata.PartitionsRecord{TopicID: id, Partitions: states},
		&metadata.ConfigRecord{Resource: resource, Name: metadata.RemoteStorageKey, Value: new("true")})
	p.must(p.checkOwnership(t.Context()))
	return p
}

// addGarbage puts objects of a deleted topic into the store.
func addGarbage(p *tieredPartition, partitions, objectsEach int) {
	for n := range partitions * objectsEach {
		id := metadata.PartitionID{TopicID: protocol.UUID{9}, Partition: int32(n % partitions)}
		p.objects.all[objectName{id: metadata.ObjectID{Generation: 1}, base: int64(n), end: int64(n + 1)}.key(id)] = []byte("x")
	}
}

// Idle partitions do not fail, so they interrupt each row of failures.
func TestUploadsThatHangDoNotHoldUpThePass(t *testing.T) {
	p := newWideTopic(t, 60, 3)
	tries := map[metadata.PartitionID]int{}
	p.opts.Store = hookedStore{p.objects, func(method, key string) error {
		if id, _, isData := parseObjectKey(key); isData && method == "PUT" {
			tries[id]++
			p.now = p.now.Add(30 * time.Second)
			return errors.New("the request has stalled")
		}
		return nil
	}}
	if more, err := p.UploadOnce(t.Context()); len(tries) > 2 || !more || err == nil {
		t.Fatalf("retention and the incident have waited for %d partitions; more is due: %v, %v", len(tries), more, err)
	}
	for range 9 {
		p.UploadOnce(t.Context())
	}
	if len(tries) != 20 {
		t.Errorf("some partitions have had a second turn before all had their first: %v", tries)
	}
}

func TestStopEndsThePassOfUploads(t *testing.T) {
	p := newWideTopic(t, 60, 3)
	ctx, stop := context.WithCancel(t.Context())
	p.objects.afterPut = stop
	p.ledPartitions(tieredTopics)
	p.now = p.now.Add(time.Minute)
	p.UploadOnce(ctx)
	read := 0
	for _, led := range p.ledPartitions(tieredTopics) {
		if led.timer.offset > 0 {
			read++
		}
	}
	if read != 1 {
		t.Errorf("the records of %d partitions were read for an upload", read)
	}
}

func TestProofOfManyPartitionsTakesFewRounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newWideTopic(t, 60, 1)
		p.must(p.passMinute())
		p.now = p.now.Add(time.Minute)
		p.opts.Store, p.settings.CopyThreads = distant(p.objects), defaultThreads
		wantRounds(t, 1, func() {
			_, err := p.deleteLocalFiles(t.Context(), p.ledPartitions(tieredTopics), remoteEndsOf(p.image.Load()))
			p.must(err)
		})
		if p.log.LocalStartOffset() != 1 {
			t.Error("the local file is still there")
		}
	})
}

// 10,000 partitions that get records make 3.3 million objects a day.
func TestSweepDeletesManyObjectsInARound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTieredPartition(t, false)
		p.copyAndCheckpoint()
		addGarbage(p, 10, 300)
		p.opts.Store, p.settings.CopyThreads = distant(p.objects), defaultThreads
		wantRounds(t, 60, func() {
			if left, err := p.sweep(); left != 1 || err != nil {
				t.Errorf("%d objects are left, %v", left, err)
			}
		})
	})
}

// The error of a sweep is an incident until the next one, a day later.
func TestOneFailedDeletionIsNoIncident(t *testing.T) {
	p := newTieredPartition(t, false)
	p.copyAndCheckpoint()
	addGarbage(p, 1, 100)
	var deletions atomic.Int64
	p.opts.Store = hookedStore{p.objects, func(method, key string) error {
		if method == "DELETE" && strings.HasPrefix(key, dataPrefix) && deletions.Add(1) == 50 {
			return errors.New("slow down")
		}
		return nil
	}}
	if left, err := p.sweep(); left != 1 || err != nil || deletions.Load() != 101 {
		t.Errorf("%d objects are left after %d requests, %v", left, deletions.Load(), err)
	}
}

func TestMoveCopiesManyPartitionsInARound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, target := newTieredPartition(t, false), &objectMap{all: map[string][]byte{}}
		p.copyAndCheckpoint()
		addGarbage(p, 300, 2)
		for _, most := range []int{50, 10} { // the brokers are stopped during the last run
			wantRounds(t, most, func() {
				_, err := CopyStore(t.Context(), distant(p.objects), distant(target), p.opts.OperatorKeys, defaultThreads, true)
				if err != nil || len(target.all) != len(p.objects.all) {
					t.Errorf("%d of %d objects are copied, %v", len(target.all), len(p.objects.all), err)
				}
			})
		}
	})
}

func TestRestoreComparesManyPartitionsInARound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newWideTopic(t, 60, 1)
		p.must(p.passMinute())
		r := p.restorer()
		r.ObjectStore, r.Threads = distant(p.objects), defaultThreads
		wantRounds(t, 1, func() {
			_, err := r.Inspect(t.Context())
			p.must(err)
		})
	})
}

// The comparison of a large cluster takes longer than the silence after which a cluster counts as stopped.
func TestRestoreSeesAClusterThatRunsDuringTheComparison(t *testing.T) {
	p := newTieredPartition(t, false)
	p.copyAndCheckpoint()
	r := p.restorer()
	runOn := sync.OnceFunc(func() { p.must(p.passMinutes(SilentCheckpoints + 1)) })
	r.ObjectStore = hookedStore{p.objects, func(_, key string) error {
		if strings.HasPrefix(key, dataPrefix) {
			runOn()
		}
		return nil
	}}
	contents, err := r.Inspect(t.Context())
	p.must(err)
	if silence := p.now.Sub(contents.Newest); silence != 0 {
		t.Errorf("the running cluster seems to have stopped %v ago", silence)
	}
}

// The backup of a busy partition has a small object for each interval, and the broker starts only after the last.
func TestRefillDownloadsManySegmentsInARound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const segments = 100
		p, id, cfg := newTieredPartition(t, false), protocol.UUID{2}, log.DefaultConfig()
		p.record(&metadata.TopicRecord{Name: "prices", ID: id},
			&metadata.PartitionsRecord{TopicID: id, Partitions: []*metadata.Partition{{Replicas: []int32{0, 1}, ISR: []int32{0, 1}}}})
		cfg.Compact = true
		var err error
		p.log, err = p.opts.Logs.Create(protocol.TopicPartition{Topic: "prices"}, id, cfg, "")
		p.must(err)
		_, err = p.log.BecomeLeader(0)
		p.must(err)
		for range segments {
			record := protocol.Record{Timestamp: p.now.UnixMilli(), Key: []byte("k"), Value: make([]byte, maxMergedBackupSize/2)}
			p.append(protocol.BatchOptions{}, record)
			p.must(p.passMinute())
		}
		contents, err := p.restorer().TakeOver(t.Context())
		p.must(err)

		second := newTieredPartition(t, false)
		second.opts.NodeID, second.opts.Store, second.settings.ReaderThreads = 1, distant(p.objects), defaultThreads
		second.Apply(nil, contents.Image)
		wantRounds(t, 15, func() { p.must(second.Refill(t.Context())) })
		if l := second.opts.Logs.Get(p.log.Partition()); l.LogEndOffset() != segments || l.Size() != p.log.Size() {
			t.Errorf("the log has %d bytes, and ends at %d", l.Size(), l.LogEndOffset())
		}
	})
}

// With 10,000 partitions that get records, each old image holds 11 MB of its own.
func TestTasksHoldNoOldImage(t *testing.T) {
	p := newTieredPartition(t, false)
	var images []weak.Pointer[metadata.Image]
	for range 3 {
		p.copyAndCheckpoint()
		images = append(images, weak.Make(p.image.Load()))
		p.now = p.now.Add(time.Minute)
		p.settledEnds(&p.settling)
		p.settledEnds(&p.leaderSettling)
		p.settledEnds(&p.spareSettling)
	}
	p.elect()
	runtime.GC()
	for i, image := range images {
		if image.Value() != nil {
			t.Errorf("image %d is still held", i)
		}
	}
	runtime.KeepAlive(p)
}
