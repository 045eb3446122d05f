package fetch

import (
	"time"

	"github.com/barnabas-broker/barnabas/log"
)

// A log can have batches without records; see package log/internal/segment. Most consumers move their position to the end of each batch, but
// KafkaJS and kafka-go move it only by records:
//
//   - If a response has only empty batches, KafkaJS repeats its request for ever, and kafka-go goes back to offset 1.
//   - If an empty batch follows another one, kafka-go takes the next header for a record.
//
// A request does not tell which client has sent it. So all consumers with their versions of Fetch get the records behind the empty
// batches instead. No consumer misses anything by that, because compaction can leave a gap at the same offsets.
//
// If no record follows, the last empty batch must be sent. Otherwise the position of a Java consumer would never reach the end offset,
// for which Kafka Streams and Connect wait. That batch does not count as data, so the fetch waits for records first. KafkaJS then
// does not spin, and kafka-go keeps its position, because it takes a response after its whole wait for a timeout.

// passesEmptyBatches reports whether the request has a version of KafkaJS or kafka-go. Mirrors have a later one, and copy every batch.
// Down-conversion removes the empty batches from earlier ones.
func (f *fetch) passesEmptyBatches() bool { return !f.replica && f.r.Version >= 4 && f.r.Version <= 11 }

// readPastEmptyBatches is readLog for such a request. It moves p.fetchOffset past the empty batches that it leaves out, so that a read after a
// wait need not read or download them again.
func (f *fetch) readPastEmptyBatches(l *log.Log, p *fetchPartition, res *fetchResult, most int, minOneBatch bool) (log.FetchData, error) {
	for reads := 1; ; reads++ {
		data, err := f.readForConsumer(l, p, res, most, minOneBatch)
		res.hasEmptyBatch = err == nil && l.SeparateEmptyBatches(&data)
		if !res.hasEmptyBatch {
			return data, err
		}
		if data.NextOffset >= f.readLimit(l, &data) || reads == maxEmptyReads {
			res.isRemote = false // the fetch can wait, because new records would add to this result
			if f.isEndedEarly() {
				data.Region.Release()
			}
			return data, nil
		}
		data.Region.Release()
		p.fetchOffset = data.NextOffset
	}
}

// isEndedEarly reports whether a request that may come from kafka-go gets its response before its wait is over, for example because the
// broker stops. An empty batch would then make that client go back.
func (f *fetch) isEndedEarly() bool {
	return f.session == nil && len(f.partitions) == 1 && f.isLastRead.Load() && time.Now().Before(f.deadline)
}

// emptyBatchDeadline returns when a fetch responds that has found an empty batch and no record. The wait must also be over by the clock of
// kafka-go, which rounds it down to milliseconds, and may run a little slower than ours.
func (f *fetch) emptyBatchDeadline() time.Time {
	return f.deadline.Add(2*time.Millisecond + f.deadline.Sub(f.r.Received)/1000)
}
