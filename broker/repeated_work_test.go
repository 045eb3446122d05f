package broker_test

import (
	"fmt"
	"maps"
	"reflect"
	"runtime"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/protocol/schema"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// TestRepetitionsDoNotMultiplyWork sends requests of every API, in its oldest and newest version, that name the same thing
// many times. It counts allocations, because nearly all work allocates, on a broker with a small topic and on one whose
// topic has many partitions and segments. If each repetition did work for each partition or segment, the two counts would
// differ.
func TestRepetitionsDoNotMultiplyWork(t *testing.T) {
	const times, size, most = 2000, 100, 250_000
	skipped := map[int16]string{
		protocol.KeySASLHandshake: "closes the connection", protocol.KeySASLAuthenticate: "closes the connection", protocol.KeyDeleteTopics: "leaves no topic",
		protocol.KeyWriteTxnMarkers: "writes as many batches as it names", protocol.KeyShareGroupHeartbeat: "waits for a topic to be made",
	}
	brokers := []*brokertest.Broker{topicOf(t, 1), topicOf(t, size)}
	for _, key := range slices.Sorted(maps.Keys(denials)) {
		known := schema.Lookup(key)
		newest := kmsg.RequestForKey(key)
		if newest == nil || skipped[key] != "" {
			continue
		}
		for _, version := range slices.Compact([]int16{known.Min, min(newest.MaxVersion(), known.Max)}) {
			newest.SetVersion(version)
			fill(reflect.ValueOf(newest).Elem())
			for i := range lists(reflect.ValueOf(newest).Elem()) {
				var took [2]int64
				for n, b := range brokers {
					req := kmsg.RequestForKey(key)
					req.SetVersion(version)
					fill(reflect.ValueOf(req).Elem())
					if r, ok := req.(*kmsg.ListOffsetsRequest); ok {
						r.Topics[0].Partitions[0].MaxNumOffsets = 1
					}
					list := lists(reflect.ValueOf(req).Elem())[i]
					all := reflect.MakeSlice(list.Type(), times, times)
					for j := range times {
						all.Index(j).Set(list.Index(0))
					}
					list.Set(all)
					w := fixture.Dial(t, b)
					frame := w.Frame(req)
					before := allocations()
					w.Conn.Write(frame)
					discardResponse(t, w)
					took[n] = allocations() - before
					w.Conn.Close()
				}
				if more := took[1] - took[0]; more > most {
					t.Errorf("%s v%d, list %d: %d allocations more for a topic of %d partitions and segments", protocol.APIName(key), version, i, more, size)
				}
			}
		}
	}
}

// topicOf starts a broker with a topic t of so many partitions, the first of which has as many segments.
func topicOf(t *testing.T, size int) *brokertest.Broker {
	t.Helper()
	b := brokertest.Start(t, "group.initial.rebalance.delay.ms=0")
	small := "100" // bytes: room for one batch
	made, err := inspect.Store(b).CreateTopics(t.Context(), metadata.CreateTopics{Topics: []metadata.NewTopic{
		{Name: "t", Partitions: int32(size), ReplicationFactor: 1, Configs: []metadata.ConfigEntry{{Name: "segment.bytes", Value: &small}}}}})
	if err != nil || made[0].Err != nil {
		t.Fatal(err, made)
	}
	w := fixture.Dial(t, b)
	for i := range size {
		batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{}, protocol.Record{Value: fmt.Append(nil, i)})
		if err != nil {
			t.Fatal(err)
		}
		w.ProduceBatch("t", batch)
	}
	return b
}

func allocations() int64 {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.Mallocs)
}
