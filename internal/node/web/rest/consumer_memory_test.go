package rest

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/protocol"
)

// fetchInto lets the Kafka client's code read a batch of records, as in a fetch of the account's client.
func fetchInto(t *testing.T, a *memoryAccount, codec protocol.Codec, records ...protocol.Record) kgo.FetchPartition {
	batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{Codec: codec}, records...)
	if err != nil {
		t.Fatal(err)
	}
	a.OnBrokerRead(kgo.BrokerMetadata{}, kmsg.Fetch.Int16(), len(batch), 0, 0, nil)
	p, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Pools: []kgo.Pool{a}}, &kmsg.FetchResponseTopicPartition{RecordBatches: batch}, a,
		func(m kgo.FetchBatchMetrics) { a.OnFetchBatchRead(kgo.BrokerMetadata{}, "", 0, m) })
	return p
}

func TestInstancesOfAUserShareTheirMemory(t *testing.T) {
	all := memoryBudget{ownBytes: maxOwnBytes, shared: limit.Pool{Memory: mempool.Fixed(40 << 20 / 3 * 4)}}
	ended := make(chan struct{})
	var accounts []*memoryAccount
	newAccount := func() *memoryAccount {
		accounts = append(accounts, &memoryAccount{all: &all, owner: limit.ByPrincipal(auth.User("alice")), end: func() { close(ended) }})
		return accounts[len(accounts)-1]
	}
	large := protocol.Record{Value: make([]byte, 14<<20)}
	for i := range 4 {
		a := newAccount()
		if p := fetchInto(t, a, protocol.CodecLZ4, large); (p.Err == nil) != (i < 3) || (p.Err != nil && len(p.Records) > 0) {
			t.Fatalf("instance %d: %d records, %v", i, len(p.Records), p.Err)
		}
		a.chargePolled()
		fetchInto(t, a, protocol.CodecNone, protocol.Record{}) // the instance still holds the large one
	}
	small := protocol.Record{Value: []byte("a"), Headers: make([]protocol.Header, 3)}
	if p := fetchInto(t, newAccount(), protocol.CodecLZ4, small); len(p.Records) != 1 || p.Records[0].Headers != nil {
		t.Errorf("a small batch beside them: %+v", p)
	}
	accounts[0].releaseRecords()
	if p := fetchInto(t, accounts[3], protocol.CodecLZ4, large); p.Err != nil {
		t.Errorf("after another instance has sent its records: %v", p.Err)
	}

	// Less than 1 MiB of records without compression takes 20 MB.
	many := make([]protocol.Record, 100_000)
	for i := range many {
		many[i].Offset = int64(i)
	}
	last := newAccount()
	fetchInto(t, last, protocol.CodecNone, many...)
	if !last.isOver {
		t.Fatal("the instance goes on")
	}
	<-ended
	for _, a := range accounts {
		a.close()
	}
	if n := all.shared.Held(); n != 0 {
		t.Errorf("%d bytes are still taken", n)
	}
}
