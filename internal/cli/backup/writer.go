package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// flushTimeout is how long a writer retries by default, for example while a broker restarts.
	flushTimeout = 2 * time.Minute
	// A writer flushes when it has buffered so many bytes or records.
	flushBytes   = 16 << 20
	flushRecords = 50_000
)

// writer produces records to one topic.
//
// Invariant: whenever it stops, each partition has a prefix of the records that it was given, which a restore needs to
// resume. The client library fails all buffered records of a partition with a rejected batch, but would write later ones. So
// the library sees responses only in flush, and the writer is not used after an error.
type writer struct {
	client     *kgo.Client
	topic      string
	batchLimit int
	timeout    time.Duration
	promise    func(*kgo.Record, error) // onAcknowledged, which as an argument would be allocated for each record

	bufferedBytes, bufferedRecords int
	unacknowledged                 sync.WaitGroup
	responses                      *responseGate

	// Written by the client's callbacks, which run one at a time. Read only while no record is in flight.
	err           error           // the first rejection
	acknowledged  int64           // number of records
	contiguousEnd map[int32]int64 // by partition: the first offset that another producer has written, or that is unwritten
	isInterleaved bool            // another producer has written before or between the records
}

// responseGate keeps the responses to Produce requests from the client library while it is locked. Manual flushing is not enough:
// just after a flush, the library may send the next record at once.
type responseGate struct{ sync.RWMutex }

// OnBrokerRead implements [kgo.HookBrokerRead]. The library calls it before it looks at a response.
func (g *responseGate) OnBrokerRead(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == protocol.KeyProduce {
		g.RLock()
		defer g.RUnlock()
	}
}

// codecBytes counts the uncompressed bytes of a source's records. The index is the number of a codec in a batch.
type codecBytes [8]int64

func (c *codecBytes) add(r *kgo.Record) { c[r.Attrs.CompressionType()] += int64(records.BatchBytes(r)) }

// mostUsed returns the codec for a copy. Consumers may lack any codec that the source did not have, and a copy without the
// source's codec could exceed a disk or retention.bytes.
func (c *codecBytes) mostUsed() kgo.CompressionCodec {
	all := [len(c)]kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()}
	return all[slices.Index(c[:], slices.Max(c[:]))]
}

func newWriter(target *Cluster, topic string, batchLimit int32, codec kgo.CompressionCodec) (*writer, error) {
	responses := new(responseGate)
	responses.Lock()
	client, err := kgo.NewClient(append(slices.Clone(target.Client.Opts()),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchMaxBytes(batchLimit),
		kgo.ProducerBatchCompression(codec, kgo.NoCompression()), // the second is for a broker that lacks the first
		kgo.ManualFlushing(),
		kgo.WithHooks(responses),
		kgo.MaxBufferedRecords(flushRecords+1),
		kgo.UnknownTopicRetries(40), // the leader may not know a new topic yet
	)...)
	if err != nil {
		return nil, wrapError(err, "cannot write to %s", topic)
	}
	w := &writer{client: client, topic: topic, batchLimit: int(batchLimit), timeout: cmp.Or(target.WriteTimeout, flushTimeout),
		responses: responses, contiguousEnd: map[int32]int64{}}
	w.promise = w.onAcknowledged
	return w, nil
}

// write buffers a record, and flushes if the buffer is full.
func (w *writer) write(ctx context.Context, r *kgo.Record) error {
	size := records.BatchBytes(r)
	if size > w.batchLimit { // the library would fail this record alone
		return w.wrapWriteError(fmt.Errorf("a record needs %d bytes: %w", size, kerr.MessageTooLarge))
	}
	w.unacknowledged.Add(1)
	// A record has no context of its own that could end before that of a later record.
	w.client.Produce(context.Background(), &kgo.Record{Topic: w.topic, Partition: r.Partition, Key: r.Key,
		Value: r.Value, Headers: r.Headers, Timestamp: r.Timestamp}, w.promise)
	w.bufferedBytes += size
	w.bufferedRecords++
	// The first record goes alone. Until the library knows the topic, it holds records aside, and buffers them during the flush.
	isFirst := w.acknowledged == 0
	if !isFirst && w.bufferedBytes < flushBytes && w.bufferedRecords < flushRecords {
		return nil
	}
	return w.flush(ctx)
}

func (w *writer) onAcknowledged(r *kgo.Record, err error) {
	defer w.unacknowledged.Done()
	if err != nil {
		w.err = cmp.Or(w.err, err)
		return
	}
	w.acknowledged++
	switch end := w.contiguousEnd[r.Partition]; {
	case r.Offset == end:
		w.contiguousEnd[r.Partition]++
	case r.Offset >= 0 && r.Offset < end:
		w.err = cmp.Or(w.err, fmt.Errorf("partition %d has lost records that it had acknowledged", r.Partition))
	default:
		w.isInterleaved = true
	}
}

// flush returns nil when the target has acknowledged all records so far.
func (w *writer) flush(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, w.timeout)
	defer cancel()
	w.responses.Unlock()
	defer w.responses.Lock()
	if err := w.client.Flush(ctx); err != nil {
		return w.wrapWriteError(err)
	}
	w.unacknowledged.Wait()
	w.bufferedBytes = 0
	w.bufferedRecords = 0
	return w.wrapWriteError(w.err)
}

func (w *writer) wrapWriteError(err error) error {
	return wrapError(err, "cannot write to %s in the target", w.topic)
}

// close drops the records that are not sent yet. No record is in flight afterwards.
func (w *writer) close() {
	w.responses.Unlock()
	defer w.responses.Lock()
	w.client.Close()
	w.unacknowledged.Wait()
}
