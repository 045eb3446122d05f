package tiering

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
)

// tieredPartition is the leader of one tiered partition, with a real controller and a store in memory.
type tieredPartition struct {
	*Manager
	t        testing.TB
	objects  *objectMap
	decider  *controller.Controller
	empty    *metadata.Image // with the operator's key
	config   *log.Config
	disk     *crashfs.Disk
	log      *log.Log
	now      time.Time
	settings Settings
	// results is the response of the other leaders to HighWatermarks.
	results map[protocol.TopicPartition]int64
	// isOvertaken lets another change of the bucket's ownership come just before the next one.
	isOvertaken bool
}

func (p *tieredPartition) CatchUp(context.Context) error { return nil }

func (p *tieredPartition) TopicConfig(overrides map[string]string) *log.Config {
	cfg := log.DefaultConfig()
	cfg.RemoteStorage = metadata.IsTrue(overrides[metadata.RemoteStorageKey])
	return cfg
}

func (p *tieredPartition) HighWatermarks(context.Context, []protocol.TopicPartition) (map[protocol.TopicPartition]int64, error) {
	return maps.Clone(p.results), nil
}

var ordersID = metadata.PartitionID{TopicID: protocol.UUID{1}}

func newTieredPartition(t testing.TB, hasKey bool) *tieredPartition {
	p := &tieredPartition{t: t, objects: &objectMap{all: map[string][]byte{}}, decider: controller.New(controller.Options{}), now: time.Unix(1_800_000_000, 0)}
	p.config = log.DefaultConfig()
	p.config.RemoteStorage, p.config.RetentionAge, p.config.LocalRetentionAge, p.config.LocalRetentionSize = true, -1, -1, 0
	p.disk = crashfs.New(crashfs.PerDirectory)
	logs, err := log.OpenManager(t.Context(), log.ManagerOptions{Dirs: []string{"/data"}, ClusterID: "c", NoBackground: true,
		FS: p.disk, Config: p.config, Now: func() time.Time { return p.now }})
	p.must(err)
	p.settings = Settings{CopyInterval: time.Minute, BackupInterval: time.Minute, CheckpointInterval: time.Minute, VerifyDelay: time.Minute,
		CheckInterval: time.Hour, DeleteDelay: time.Hour, ReaderThreads: 4, CacheBytes: 16 << 20}
	p.Manager = New(Options{Store: p.objects, Metadata: p, Cluster: p, Logs: logs, Logger: slog.New(slog.DiscardHandler),
		Now: func() time.Time { return p.now }, Settings: func() Settings { return p.settings }})
	t.Cleanup(p.Close)
	// Merges, repairs and restores meet both kinds of segments.
	p.opts.Compresses = func(image *metadata.Image, _ protocol.UUID) bool { return image.Version()%3 != 0 }
	p.empty = metadata.EmptyImage()
	if hasKey {
		file := filepath.Join(t.TempDir(), "key")
		_, err := keys.CreateFile(file)
		p.must(err)
		source, err := keys.OpenSource(t.Context(), file, "")
		p.must(err)
		p.empty, p.opts.OperatorKeys = metadata.EmptyImageWith(source), source
		p.Apply(nil, p.empty)
		p.record(p.image.Load().RotationRecords(source.Known()[0], keys.New())...)
	}
	p.record(&metadata.ClusterIDRecord{ClusterID: "c"}, &metadata.BrokerRecord{}, &metadata.TopicRecord{Name: "orders", ID: ordersID.TopicID},
		&metadata.PartitionsRecord{TopicID: ordersID.TopicID, Partitions: []*metadata.Partition{{Replicas: []int32{0}, ISR: []int32{0}}}})
	p.setTiered("true")
	p.log, err = logs.Create(protocol.TopicPartition{Topic: "orders"}, ordersID.TopicID, p.config, "")
	p.must(err)
	p.elect()
	return p
}

func (p *tieredPartition) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

// record applies records, and then replaces the image with what a start reads from its snapshot.
func (p *tieredPartition) record(records ...metadata.Record) {
	image := p.image.Load()
	image.SealSecrets(records)
	draft := metadata.NewDraft(image)
	for _, r := range records {
		p.must(draft.Apply(r))
	}
	image, _ = draft.Finish(image.Version() + 1)
	draft = metadata.NewDraft(p.empty)
	for r := range image.Records() {
		r, _, err := metadata.ParseRecord(metadata.AppendRecord(nil, r))
		p.must(err)
		p.must(draft.Apply(r))
	}
	image, _ = draft.Finish(image.Version())
	p.Apply(nil, image)
}

func (p *tieredPartition) ChangeRemoteLogs(_ context.Context, changes []metadata.RemoteLogChange) ([]error, error) {
	records, results := p.decider.ChangeRemoteLogs(p.image.Load(), changes)
	p.record(records...)
	return results, nil
}

func (p *tieredPartition) CreateObjectKey(_ context.Context, topic protocol.UUID) error {
	records, err := p.decider.CreateObjectKey(p.image.Load(), topic)
	p.record(records...)
	return err
}

func (p *tieredPartition) ChangeBucketOwnership(ctx context.Context, next metadata.BucketOwnership) error {
	if p.isOvertaken {
		p.isOvertaken = false
		p.must(p.ChangeBucketOwnership(ctx, p.image.Load().BucketOwnership().Next(p.random())))
	}
	records, err := p.decider.ChangeBucketOwnership(p.image.Load(), next)
	p.record(records...)
	return err
}

func (p *tieredPartition) setTiered(value string) {
	p.record(&metadata.ConfigRecord{Resource: metadata.ConfigResource{Type: metadata.TopicResource, Name: "orders"},
		Name: metadata.RemoteStorageKey, Value: &value})
}

func (p *tieredPartition) elect() {
	p.record(&metadata.PartitionChangeRecord{TopicID: ordersID.TopicID, Leader: new(int32(0))})
	_, err := p.log.BecomeLeader(p.image.Load().Topic("orders").Partitions[0].LeaderEpoch)
	p.must(err)
}

// produce appends and commits batches of one record, whose value is "secret" repeated to about size bytes.
func (p *tieredPartition) produce(count, size int) {
	for range count {
		p.append(protocol.BatchOptions{}, protocol.Record{Timestamp: p.now.UnixMilli(), Value: bytes.Repeat([]byte("secret"), size/6)})
	}
}

func (p *tieredPartition) append(opts protocol.BatchOptions, records ...protocol.Record) log.AppendInfo {
	batch, err := protocol.AppendBatch(nil, opts, records...)
	p.must(err)
	info, err := p.log.Append(batch, log.AppendOptions{LeaderEpoch: p.log.LeaderEpoch(), RequestVersion: 9})
	p.must(err)
	p.log.RaiseHighWatermark(p.log.LogEndOffset(), p.log.LeaderEpoch())
	return info
}

// passMinute runs each task once, but for the garbage collection.
func (p *tieredPartition) passMinute() error {
	p.now = p.now.Add(time.Minute)
	var errs []error
	for _, pass := range []step{p.UploadOnce, p.TrimLeadersOnce, p.FreeDiskOnce, p.BackUpOnce, p.MaintainOnce, p.WriteMetadataSnapshot} {
		_, err := pass(p.t.Context())
		errs = append(errs, err)
	}
	_, err := p.log.DeleteOldSegments()
	return errors.Join(append(errs, err)...)
}

// passMinutes returns the errors of the last minute.
func (p *tieredPartition) passMinutes(count int) (err error) {
	for range count {
		err = p.passMinute()
	}
	return err
}

// offload moves all records to the store.
func (p *tieredPartition) offload() {
	p.t.Helper()
	for i := 0; p.log.LocalStartOffset() < p.log.LogEndOffset(); i++ {
		err := p.passMinute()
		if i == 20 {
			p.t.Fatalf("the log still starts at %d of %d: %v", p.log.LocalStartOffset(), p.log.LogEndOffset(), err)
		}
	}
}

// remote returns the remote log of p.log.
func (p *tieredPartition) remote() *metadata.RemoteLog {
	return new(p.image.Load().RemoteLog(idOf(p.log)))
}

// keys returns the keys of the remote segments and of the manifests that the partition needs.
func (p *tieredPartition) keys() (segments, manifests []string) {
	p.t.Helper()
	p.must(Walk(p.t.Context(), p.objects, p.image.Load(), p.remote(), func(o *metadata.RemoteObject) error {
		if o.IsManifest() {
			manifests = append(manifests, ObjectKey(idOf(p.log), o))
		} else {
			segments = append(segments, ObjectKey(idOf(p.log), o))
		}
		return nil
	}))
	return segments, manifests
}

func (p *tieredPartition) segmentKey(i int) string {
	p.t.Helper()
	segments, _ := p.keys()
	return segments[i]
}

// emptyCaches makes the next reads ask the store.
func (p *tieredPartition) emptyCaches() {
	p.running.Wait()
	p.blocks, p.indexes = newCache(p.blocks.limit, p.running.Go), newCache(p.indexes.limit, p.running.Go)
	p.windows.byManifest, p.windows.order = nil, nil
}

// wantRecords fails unless a consumer gets exactly these bytes from the store and the disk.
func (p *tieredPartition) wantRecords(want []byte) {
	p.t.Helper()
	p.emptyCaches()
	if got, err := p.readAll(1 << 20); err != nil || !bytes.Equal(got, want) {
		p.t.Fatalf("a consumer gets %d of %d bytes, %v", len(got), len(want), err)
	}
}

// clone returns a cluster that has started from a copy of the disks.
func (p *tieredPartition) clone() *tieredPartition {
	c := newTieredPartition(p.t, false)
	c.objects, c.opts.Store, c.now, c.settings = p.objects, p.objects, p.now, p.settings
	*c.config = *p.config
	c.empty, c.opts.OperatorKeys = p.empty, p.opts.OperatorKeys
	c.Apply(nil, p.image.Load())
	c.takeDiskOf(p)
	return c
}

// takeDiskOf gives p the local records of other, and a new leader epoch.
func (p *tieredPartition) takeDiskOf(other *tieredPartition) {
	epoch := max(p.log.LeaderEpoch(), other.log.LeaderEpoch())
	p.must(p.log.BecomeFollower(epoch))
	p.must(p.log.TruncateFullyAndStartAt(other.log.LocalStartOffset(), epoch))
	for p.log.LogEndOffset() < other.log.LogEndOffset() {
		data, err := other.log.ReadLocal(p.log.LogEndOffset(), 1<<20, log.UpToLogEnd, true)
		p.must(err)
		batches, err := data.Region.AppendStored(nil)
		data.Region.Release()
		p.must(err)
		_, err = p.log.AppendAsFollower(batches, epoch)
		p.must(err)
	}
	for p.image.Load().Topic("orders").Partitions[0].LeaderEpoch < epoch {
		p.record(&metadata.PartitionChangeRecord{TopicID: ordersID.TopicID, Leader: new(int32(0))})
	}
	p.elect()
	p.log.RaiseHighWatermark(p.log.LogEndOffset(), p.log.LeaderEpoch())
}

// readAll returns what a consumer gets from the earliest offset on, without the empty batch that stands for lost objects at the end.
func (p *tieredPartition) readAll(maxBytes int) (all []byte, _ error) {
	defer p.running.Wait() // for the downloads ahead, because tests change the objects without a lock
	for offset := p.log.LogStartOffset(); offset < p.log.HighWatermark(); {
		data, err := p.log.ReadForClient(offset, maxBytes, log.UpToHighWatermark, true, "reader")
		if log.AwaitPending(p.t.Context(), err) {
			continue
		}
		if err != nil {
			return all, err
		}
		if data.Region.Size() == 0 {
			break
		}
		batches, err := data.Region.AppendOpened(nil)
		data.Region.Release()
		p.must(err)
		if h, err := protocol.ParseBatch(batches); err != nil || !data.IsRemote || !log.IsLossBatch(&h) {
			all = append(all, batches...)
		}
		offset = data.NextOffset
	}
	return all, nil
}

func (p *tieredPartition) search(timestamp int64) log.TimestampOffset {
	for {
		if found, err := p.log.OffsetForClient(timestamp, log.UpToHighWatermark, p.log.Codecs("reader")); !log.AwaitPending(p.t.Context(), err) {
			p.must(err)
			return found
		}
	}
}

// objectMap is a store in memory.
type objectMap struct {
	mu       sync.Mutex
	all      map[string][]byte
	err      error  // of all calls
	afterPut func() // may be nil

	listLimit int    // lists end after so many objects; 0 is no limit
	hidden    string // lists lack the keys with this prefix
	locked    string // the key that cannot be deleted
}

func (s *objectMap) Put(_ context.Context, key string, body []byte) error {
	if s.afterPut != nil && strings.HasPrefix(key, dataPrefix) {
		defer s.afterPut()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all[key] = slices.Clone(body)
	return s.err
}

func (s *objectMap) Read(_ context.Context, key string, pos int64, dst []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all[key] == nil {
		return objectstore.ErrNotFound
	}
	if _, err := bytes.NewReader(s.all[key]).ReadAt(dst, pos); err != nil {
		return objectstore.ErrTooShort
	}
	return s.err
}

func (s *objectMap) Scan(_ context.Context, prefix string, visit func(objectstore.Object) error) error {
	for i, o := range s.list(prefix) {
		if s.listLimit > 0 && i == s.listLimit {
			break
		}
		if err := visit(o); err != nil {
			return err
		}
	}
	return s.err
}

func (s *objectMap) list(prefix string) (listed []objectstore.Object) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, body := range s.all {
		if strings.HasPrefix(key, prefix) && body != nil && (s.hidden == "" || !strings.HasPrefix(key, s.hidden)) {
			listed = append(listed, objectstore.Object{Key: key, Size: int64(len(body))})
		}
	}
	slices.SortFunc(listed, func(a, b objectstore.Object) int { return strings.Compare(a.Key, b.Key) })
	return listed
}

func (s *objectMap) Delete(_ context.Context, key string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if key == s.locked {
		return errors.New("the object is locked")
	}
	delete(s.all, key)
	return s.err
}
