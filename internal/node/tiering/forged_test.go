package tiering

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// The tests in this file act as a writer of the store, which can forge each object that is in clear.

// newSealedPartition returns a partition whose offsets 0 and 1 are in a sealed remote segment each, and on no disk.
func newSealedPartition(t *testing.T) *tieredPartition {
	p := newTieredPartition(t, true)
	p.copyAndCheckpoint()
	p.copyAndCheckpoint()
	return p
}

// forgeSegment writes a remote segment in clear, with forged records at the offsets 0 and 1.
func (p *tieredPartition) forgeSegment(o metadata.RemoteObject) *metadata.RemoteObject {
	var batches []byte
	for offset := range int64(2) {
		var err error
		batches, err = protocol.AppendBatch(batches, protocol.BatchOptions{BaseOffset: offset},
			protocol.Record{Value: []byte("forged")})
		p.must(err)
	}
	f := framer{name: nameOf(&o).withoutEnd(ordersID)}
	body := f.appendFrame(nil, batches)
	o.IndexPos = int64(len(body))
	index := segmentIndex{blocks: []blockEntry{{Size: o.IndexPos, EndOffset: nameOf(&o).end}}}
	body = f.appendFrame(body, index.encode())
	o.ObjectSize = int64(len(body))
	p.objects.all[ObjectKey(ordersID, &o)] = body
	return &o
}

// forgeManifest puts offset 0 into a manifest from before the cluster's key, which lists child.
func (p *tieredPartition) forgeManifest(child *metadata.RemoteObject) {
	o := &metadata.RemoteObject{Height: 2, EndOffset: 1}
	id := idOf(p.log)
	f := framer{name: nameOf(o).withoutEnd(id)}
	body := f.appendFrame(nil, encodeManifest([]*metadata.RemoteObject{child}))
	o.ObjectSize = int64(len(body))
	p.objects.all[ObjectKey(id, o)] = body
	p.record(&metadata.RemoteLogRecord{PartitionID: id, Objects: []*metadata.RemoteObject{o}})
}

// fetch returns what a consumer gets at an offset.
func (p *tieredPartition) fetch(offset int64) ([]byte, error) {
	defer p.running.Wait() // for the downloads ahead, because tests change the objects without a lock
	for {
		data, err := p.log.ReadForClient(offset, blockSize, log.UpToHighWatermark, true, "reader")
		if log.AwaitPending(p.t.Context(), err) {
			continue
		}
		if err != nil {
			return nil, err
		}
		batches, err := data.Region.AppendOpened(nil)
		data.Region.Release()
		return batches, err
	}
}

// The key of an object shows its id.
func TestForgedObjectCannotStandForASealedOneInTheCache(t *testing.T) {
	p := newSealedPartition(t)
	sealed := p.remote().Objects[1]
	p.forgeManifest(p.forgeSegment(metadata.RemoteObject{ID: sealed.ID, EndOffset: 1, CutAfter: 1}))
	_, err := p.fetch(0)
	p.must(err)
	if got, err := p.fetch(1); err != nil || !bytes.Contains(got, []byte("secret")) {
		t.Errorf("the sealed record is read as %q, %v", got, err)
	}
}

func TestForgedManifestCannotReadAnotherTopicFromTheCache(t *testing.T) {
	p := newSealedPartition(t)
	_, err := p.fetch(0)
	p.must(err)
	sealed := p.remote().Objects[0]

	id := metadata.PartitionID{TopicID: protocol.UUID{2}}
	p.record(&metadata.TopicRecord{Name: "other", ID: id.TopicID},
		&metadata.PartitionsRecord{TopicID: id.TopicID, Partitions: p.image.Load().Topic("orders").Partitions})
	p.log, err = p.opts.Logs.Create(protocol.TopicPartition{Topic: "other"}, id.TopicID, p.config, "")
	p.must(err)
	p.forgeManifest(sealed)
	_, err = p.log.BecomeLeader(1)
	p.must(err)
	if got, err := p.fetch(0); !errors.Is(err, log.ErrRemoteUnavailable) {
		t.Errorf("a consumer of the other topic gets %q, %v", got, err)
	}
}

func TestForgedSegmentCannotHaveTheOffsetsOfASealedOne(t *testing.T) {
	p := newSealedPartition(t)
	forged := p.forgeSegment(metadata.RemoteObject{ID: metadata.ObjectID{Random: 1}, EndOffset: 1})
	p.forgeManifest(forged)
	if got, err := p.fetch(0); !errors.Is(err, log.ErrRemoteUnavailable) {
		t.Errorf("a consumer gets %d records, %v", bytes.Count(got, []byte("forged")), err)
	}
	s, err := p.partitionStore(p.image.Load(), ordersID)
	p.must(err)
	if _, _, err := s.readSegment(t.Context(), forged); !errors.Is(err, errDamaged) {
		t.Errorf("a merge gets the records: %v", err)
	}
}

func TestForgedSizesAreRejectedBeforeMemoryIsAllocated(t *testing.T) {
	for name, child := range map[string]metadata.RemoteObject{
		"a manifest with blocks": {Height: 1, EndOffset: 1, IndexPos: 1 << 60, ObjectSize: 1<<60 + 1},
		"a large manifest":       {Height: 1, EndOffset: 1, ObjectSize: 1 << 20},
		"a large index":          {EndOffset: 1, ObjectSize: 128 << 20},
		"a large segment":        {EndOffset: 1, IndexPos: 1 << 40, ObjectSize: 1<<40 + 1},
		"an end that overflows":  {EndOffset: 1, CutAfter: math.MaxInt64, ObjectSize: 1},
	} {
		p := newSealedPartition(t)
		p.forgeManifest(&child)
		if _, err := p.fetch(0); !errors.Is(err, log.ErrRemoteUnavailable) {
			t.Errorf("%s: a consumer gets %v", name, err)
		}
		manifest := p.remote().Objects[0]
		if _, err := parseManifest(encodeManifest([]*metadata.RemoteObject{&child}), manifest); err != errDamaged {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// The name of a topic becomes that of a directory.
func TestRestoreRejectsATopicNameThatIsAPath(t *testing.T) {
	p := newTieredPartition(t, false)
	p.record(&metadata.TopicRecord{Name: "../outside", ID: protocol.UUID{2}})
	_, err := p.WriteMetadataSnapshot(t.Context())
	p.must(err)
	if _, err := p.restorer().Inspect(t.Context()); err == nil {
		t.Error("the topic would be restored")
	}
}

func TestForgedGenerationCannotOverflow(t *testing.T) {
	p := newTieredPartition(t, true)
	p.copyAndCheckpoint()
	key := fmt.Sprintf(claimFormat, math.MaxInt32-1, 1, 1)
	p.objects.all[key] = []byte("inherited\n")
	objects := len(p.objects.all)
	_, restoreErr := p.restorer().TakeOver(t.Context())
	for _, err := range []error{restoreErr, p.takeOver()} {
		if err == nil || !strings.Contains(err.Error(), "forged") || len(p.objects.all) != objects {
			t.Errorf("generation %d, %v", p.image.Load().BucketOwnership().Generation, err)
		}
	}
	delete(p.objects.all, key)
	p.must(p.checkOwnership(t.Context()))
}

func TestLargeClaimsAndCheckpointsOfOthersAreNotRead(t *testing.T) {
	p := newTieredPartition(t, true)
	p.copyAndCheckpoint()
	b := p.image.Load().BucketOwnership()
	errRead := errors.New("the object was read")
	store := failingReads{p.objects, errRead}
	large := objectstore.Object{Key: "large", Size: 2 * maxRestoreSize}
	if _, err := readInherited(t.Context(), store, []claim{{Object: large, owner: ownerOf(b)}}, ownerOf(b)); err != nil {
		t.Errorf("a claim: %v", err)
	}
	p.opts.Store = store
	f := ownershipFacts{bucket: b}
	f.store.snapshots = []snapshotName{{Object: large, owner: ownerOf(b), revision: b.Revision + 1}}
	if _, err := p.findPredecessor(t.Context(), f); !errors.Is(err, errTooLarge) {
		t.Errorf("a checkpoint: %v", err)
	}
}

// failingReads is a store whose reads fail.
type failingReads struct {
	objectstore.Store
	err error
}

func (s failingReads) Read(context.Context, string, int64, []byte) error { return s.err }
