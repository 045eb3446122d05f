package tiering

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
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
