package kraftstore

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/kraftlog"
	"github.com/barnabas-broker/barnabas/protocol"
)

var testFeatures = []metadata.FeatureRange{{Name: "metadata.version", Min: 21, Max: 33}}

func newTestReplica(t *testing.T) *replica {
	t.Helper()
	r, err := newReplica("test", testFeatures)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// take adds batches and applies what is below the high watermark.
func (r *replica) take(t *testing.T, highWatermark int64, batches ...[]byte) *metadata.Delta {
	t.Helper()
	for _, b := range batches {
		if err := r.add(b); err != nil {
			t.Fatal(err)
		}
	}
	delta, err := r.applyCommitted(highWatermark, 1)
	if err != nil {
		t.Fatal(err)
	}
	return delta
}

func encode(m *metadata.Image) (out []byte) {
	for r := range m.Records() {
		if _, ok := r.(*metadata.ControllerRecord); !ok {
			out = metadata.AppendRecord(out, r)
		}
	}
	return out
}

// The directory was written by Apache Kafka 3.9.2, see kraftimport. Its log and its checkpoint with the log after it make the
// same image, whatever pieces they come in.
func TestLogAndSnapshotMakeTheSameImage(t *testing.T) {
	dir := os.DirFS("../kraftimport/testdata/3.9.2")
	log, err := fs.ReadFile(dir, "00000000000000000000.log")
	if err != nil {
		t.Fatal(err)
	}
	var images []*metadata.Image
	for _, piece := range []int{1 << 20, 3000} {
		r := newTestReplica(t)
		for rest := log; len(rest) > 0; {
			part := rest[:min(piece, len(rest))]
			if err := r.add(part); err != nil {
				t.Fatal(err)
			}
			last := r.position()
			if last.offset == r.start.offset { // the batch is larger than the piece
				piece *= 2
				continue
			}
			r.take(t, last.offset)
			rest = log[bytesBefore(t, log, last.offset):]
		}
		if r.applied != 475 || r.start.epoch != 1 {
			t.Errorf("applied up to %d, epoch %d", r.applied, r.start.epoch)
		}
		images = append(images, r.image)
	}
	names, err := fs.Glob(dir, "*.checkpoint")
	if err != nil || len(names) != 1 {
		t.Fatal(names, err)
	}
	checkpoint, err := fs.ReadFile(dir, names[0])
	if err != nil {
		t.Fatal(err)
	}
	s, err := newTestReplica(t).beginSnapshot(position{473, 1})
	if err != nil {
		t.Fatal(err)
	}
	for part := range slices.Chunk(checkpoint, 777) {
		if err := s.add(part); err != nil {
			t.Fatal(err)
		}
	}
	r, err := s.finish(1)
	if err != nil {
		t.Fatal(err)
	}
	r.take(t, 476, log[bytesBefore(t, log, 473):])
	images = append(images, r.image)
	orders := images[0].Topic("orders")
	if images[0].TopicCount() != 2 || len(orders.Partitions) != 5 ||
		images[0].Config(metadata.TopicResource, "orders")["retention.ms"] != "12345" || images[0].Feature("metadata.version") != 21 {
		t.Errorf("%d topics, orders %+v", images[0].TopicCount(), orders)
	}
	for i, m := range images[1:] {
		if !bytes.Equal(encode(images[0]), encode(m)) {
			t.Errorf("image %d differs", i+1)
		}
	}
}

// bytesBefore returns where the batch with an offset begins.
func bytesBefore(t *testing.T, log []byte, offset int64) (at int) {
	t.Helper()
	for at < len(log) {
		batch, _, err := nextBatch(log[at:])
		if err != nil || batch.bytes == nil {
			t.Fatalf("at %d: %v", at, err)
		}
		if batch.end().offset > offset {
			return at
		}
		at += len(batch.bytes)
	}
	return at
}

// Only committed records count. Others may be replaced by a new controller.
func TestUncommittedRecordsAreNotApplied(t *testing.T) {
	r := newTestReplica(t)
	a, b := protocol.UUID{1}, protocol.UUID{2}
	if delta := r.take(t, 1, batchOf(0, 1, noOpRecord), batchOf(1, 1, topicRecord("a", a),
		partitionRecord(a, 0, []int32{1}, []int32{1}, 1))); delta == nil || !delta.Controller || len(delta.TopicsCreated) != 0 {
		t.Errorf("delta %+v", delta)
	}
	if r.position() != (position{3, 1}) || r.applied != 0 {
		t.Errorf("at %+v, applied %d", r.position(), r.applied)
	}
	if err := r.truncate(position{1, 1}); err != nil || r.position() != (position{1, 1}) {
		t.Fatalf("at %+v, %v", r.position(), err)
	}
	delta := r.take(t, 3, batchOf(1, 2, topicRecord("b", b), partitionRecord(b, 0, []int32{1}, []int32{1}, 1)))
	if r.image.Topic("a") != nil || r.image.Topic("b") == nil || len(delta.TopicsCreated) != 1 || r.image.ControllerEpoch() != 2 || r.image.Version() != 2 {
		t.Errorf("image of version %d, delta %+v", r.image.Version(), delta)
	}
	if err := r.truncate(position{2, 2}); !errors.Is(err, kraftlog.ErrCorrupt) {
		t.Errorf("committed records were removed: %v", err)
	}
	if err := r.add(batchOf(9, 2, noOpRecord)); !errors.Is(err, kraftlog.ErrCorrupt) {
		t.Errorf("a gap: %v", err)
	}
}

// Several controllers may have led before the active one, each with records that were never committed. The active one names the
// last epoch that both logs have, and where that ends in its own log, which can be behind the end of this copy's epoch.
func TestRecordsOfLostEpochsAreRemoved(t *testing.T) {
	r := newTestReplica(t)
	r.take(t, 1, batchOf(0, 2, noOpRecord), batchOf(1, 2, noOpRecord), batchOf(2, 3, noOpRecord), batchOf(3, 3, noOpRecord), batchOf(4, 4, noOpRecord))
	for _, test := range []struct{ diverges, position position }{
		{position{5, 3}, position{4, 3}}, // epoch 4 is not in the other log, which has more of epoch 3
		{position{4, 2}, position{2, 2}}, // nor is epoch 3
		{position{1, 2}, position{1, 2}},
	} {
		if err := r.truncate(test.diverges); err != nil || r.position() != test.position {
			t.Errorf("the logs part at %+v: at %+v, %v", test.diverges, r.position(), err)
		}
	}
	if err := r.truncate(position{1, 1}); !errors.Is(err, kraftlog.ErrCorrupt) {
		t.Errorf("the active controller lacks the epoch of committed records: %v", err)
	}
}

// A batch is applied as a whole, and so is a transaction that spans batches. Controllers wait for the offset that a broker has
// applied, so records without an effect count.
func TestTransactionsAreAppliedAsAWhole(t *testing.T) {
	r := newTestReplica(t)
	a := protocol.UUID{1}
	r.take(t, 2, batchOf(0, 1, noOpRecord, noOpRecord))
	if delta := r.take(t, 4, batchOf(2, 1, beginTxn, topicRecord("a", a))); delta != nil || r.applied != 1 {
		t.Errorf("delta %+v, applied %d", delta, r.applied)
	}
	if delta := r.take(t, 6, batchOf(4, 1, partitionRecord(a, 0, []int32{1}, []int32{1}, 1), endTxn)); delta == nil ||
		r.applied != 5 || len(r.image.Topic("a").Partitions) != 1 {
		t.Errorf("delta %+v, applied %d", delta, r.applied)
	}
	if delta := r.take(t, 9, batchOf(6, 1, beginTxn, removeTopicRecord(a), abortTxn)); delta != nil || r.applied != 8 || r.image.Topic("a") == nil {
		t.Errorf("delta %+v, applied %d", delta, r.applied)
	}
}

// Partitions may come in any order. The in-sync replicas may be empty while others are eligible to lead. To clear these raises
// the partition epoch, without which the controllers would reject every later change of the in-sync replicas.
func TestPartitionsWithEligibleReplicas(t *testing.T) {
	r := newTestReplica(t)
	a := protocol.UUID{1}
	r.take(t, 4, batchOf(0, 1, topicRecord("a", a), partitionRecord(a, 2, []int32{1, 2}, []int32{1}, 1), partitionRecord(a, 1, []int32{1, 2}, nil, -1, 2),
		partitionRecord(a, 0, []int32{1, 2}, []int32{2}, 2)))
	partitions := r.image.Topic("a").Partitions
	if len(partitions) != 3 || partitions[0].Leader != 2 || partitions[2].Leader != 1 {
		t.Fatalf("partitions %+v", partitions)
	}
	if p := partitions[1]; len(p.ISR) != 0 || p.Eligible == nil || !slices.Equal(p.Eligible.Leaders, []int32{2}) || p.PartitionEpoch != 5 {
		t.Errorf("partition %+v", p)
	}
	r.take(t, 5, batchOf(4, 1, isrRecord(a, 0, 2, 1)))
	if p := r.image.Topic("a").Partitions[0]; !slices.Equal(p.ISR, []int32{2, 1}) || p.PartitionEpoch != 6 || p.LeaderEpoch != 3 {
		t.Errorf("partition %+v", p)
	}
	delta := r.take(t, 6, batchOf(5, 1, clearEligibleRecord("a")))
	if p := r.image.Topic("a").Partitions[1]; p.Eligible != nil || p.PartitionEpoch != 6 || len(delta.Partitions) != 1 {
		t.Errorf("partition %+v, delta %+v", p, delta)
	}
}

// What is not known is rejected, and never skipped.
func TestUnknownMetadataIsRejected(t *testing.T) {
	a := protocol.UUID{1}
	for name, test := range map[string]struct {
		record []byte
		err    error
		text   string
	}{
		"record type":             {[]byte{1, 77, 0, 0}, kraftlog.ErrNewer, "record of type 77"},
		"record version":          {[]byte{1, 2, 1, 0}, kraftlog.ErrNewer, "version 1 of record type 2"},
		"feature":                 {featureRecord("unheard.of", 1), kraftlog.ErrNewer, "unheard.of at level 1"},
		"level":                   {featureRecord("metadata.version", 34), protocol.ErrUnsupportedVersion, "the levels 21 to 33"},
		"older level":             {featureRecord("metadata.version", 20), protocol.ErrUnsupportedVersion, "the levels 21 to 33"},
		"cut record":              {topicRecord("a", a)[:9], kraftlog.ErrCorrupt, "record of type 2"},
		"partition without topic": {partitionRecord(a, 0, []int32{1}, []int32{1}, 1), metadata.ErrRecordDoesNotFit, "partition 0"},
		"partition change":        {isrRecord(a, 0, 1), metadata.ErrRecordDoesNotFit, "partition 0"},
	} {
		r := newTestReplica(t)
		if err := r.add(batchOf(0, 1, test.record)); err != nil {
			t.Fatal(err)
		}
		if _, err := r.applyCommitted(1, 1); !errors.Is(err, test.err) || !strings.Contains(err.Error(), test.text) {
			t.Errorf("%s: %v", name, err)
		}
	}
	r := newTestReplica(t)
	if err := r.add(batchOf(0, 1, topicRecord("a", a), partitionRecord(a, 1, []int32{1}, []int32{1}, 1))); err != nil {
		t.Fatal(err)
	}
	if _, err := r.applyCommitted(2, 1); !errors.Is(err, metadata.ErrRecordDoesNotFit) {
		t.Errorf("a missing partition: %v", err)
	}
	broken := batchOf(0, 1, noOpRecord)
	broken[len(broken)-1] ^= 1
	if err := newTestReplica(t).add(broken); !errors.Is(err, kraftlog.ErrCorrupt) {
		t.Errorf("a wrong checksum: %v", err)
	}
}
