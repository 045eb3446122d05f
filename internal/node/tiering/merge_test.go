package tiering

import (
	"bytes"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

func (p *tieredPartition) appendInTransaction(producer protocol.Producer, value string) {
	p.append(protocol.BatchOptions{Producer: &producer, Transactional: true}, protocol.Record{Timestamp: p.now.UnixMilli(), Value: []byte(value)})
}

func (p *tieredPartition) endTransaction(producer protocol.Producer, commits bool) {
	marker := protocol.AppendEndTxnBatch(nil, producer.ID, producer.Epoch, p.now.UnixMilli(), protocol.EndTxnMarker{Commit: commits})
	_, err := p.log.Append(marker, log.AppendOptions{LeaderEpoch: p.log.LeaderEpoch(), RequestVersion: 9, Origin: log.OriginCoordinator})
	p.must(err)
	p.log.RaiseHighWatermark(p.log.LogEndOffset(), p.log.LeaderEpoch())
}

// readCommitted returns the values that franz-go's consumer takes from the responses.
func (p *tieredPartition) readCommitted() (values []string) {
	defer p.running.Wait()
	for offset := p.log.LogStartOffset(); offset < p.log.LastStableOffset(); {
		data, err := p.log.ReadForClient(offset, 1<<20, log.UpToLastStable, true, "reader")
		if log.AwaitPending(p.t.Context(), err) {
			continue
		}
		p.must(err)
		var response kmsg.FetchResponseTopicPartition
		response.RecordBatches, err = data.Region.AppendOpened(nil)
		data.Region.Release()
		p.must(err)
		for _, t := range data.AbortedTransactions {
			response.AbortedTransactions = append(response.AbortedTransactions,
				kmsg.FetchResponseTopicPartitionAbortedTransaction{ProducerID: t.ProducerID, FirstOffset: t.FirstOffset})
		}
		options := kgo.ProcessFetchPartitionOpts{Offset: offset, IsolationLevel: kgo.ReadCommitted()}
		read, _ := kgo.ProcessFetchPartition(options, &response, kgo.DefaultDecompressor(), nil)
		p.must(read.Err)
		for _, r := range read.Records {
			values = append(values, string(r.Value))
		}
		offset = data.NextOffset
	}
	return values
}

// An aborted record is uploaded, and an unclean election loses its marker. The same producer then commits.
func TestMergesKeepCommitsAfterALostMarker(t *testing.T) {
	p := newTieredPartition(t, false)
	p.config.LocalRetentionSize = -1
	producer, other := protocol.Producer{ID: 1}, protocol.Producer{ID: 2}
	p.appendInTransaction(producer, "aborted")
	p.appendInTransaction(other, "aborted")
	p.appendInTransaction(protocol.Producer{ID: 3}, "open")
	p.endTransaction(producer, false)
	p.passMinutes(3)
	p.endTransaction(other, false) // so the first transaction is in two uploads
	p.passMinutes(3)
	p.config.LocalRetentionSize = 0
	p.must(p.log.BecomeFollower(p.log.LeaderEpoch()))
	p.must(p.log.TruncateFullyAndStartAt(0, p.log.LeaderEpoch()))
	p.elect()
	if end := p.log.LogEndOffset(); end != 2 {
		t.Fatalf("the new leader continues at offset %d", end)
	}
	var want []string
	producer.Epoch++
	for range 3 * minMerged { // the result of a merge is merged again
		p.appendInTransaction(producer, "committed")
		p.endTransaction(producer, true)
		producer.BaseSequence++
		want = append(want, "committed")
		p.offload()
		if got := p.readCommitted(); !slices.Equal(got, want) {
			t.Fatalf("a consumer gets %q of %d commits", got, len(want))
		}
	}
	if segments, _ := p.keys(); len(segments) > minMerged+1 {
		t.Errorf("%d segments are not merged", len(segments))
	}
}

func TestLateRecordsStopNoMerge(t *testing.T) {
	p := newTieredPartition(t, false)
	p.config.LocalRetentionSize = -1
	for i := range 60 {
		if i%3 < 2 {
			p.produce(1, 10)
		}
		p.append(protocol.BatchOptions{}, protocol.Record{Timestamp: p.now.Add(-8 * day).UnixMilli()})
		p.must(p.passMinute())
	}
	if segments, _ := p.keys(); len(segments) > 2*minMerged {
		t.Errorf("60 uploads are %d segments", len(segments))
	}
}

func TestReplayDownloadsManyBlocksInARound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const blocks, defaultCacheBytes = 96, 128 << 20
		p := newTieredPartition(t, false)
		p.produce(blocks, blockSize-1000)
		p.offload()
		p.opts.Store, p.readers = distant(p.objects), make(chan struct{}, downloadsPerReader*defaultThreads)
		p.blocks.limit = defaultCacheBytes - defaultCacheBytes/16
		before := p.Fetches.Bytes.Load()
		wantRounds(t, 7, func() {
			if got, err := p.readAll(blockSize); err != nil || bytes.Count(got, []byte("secret")) != blocks*((blockSize-1000)/6) {
				t.Errorf("%d bytes, %v", len(got), err)
			}
		})
		if downloaded := p.Fetches.Bytes.Load() - before; downloaded > (blocks+1)*blockSize {
			t.Errorf("%d bytes were downloaded", downloaded)
		}
	})
}
