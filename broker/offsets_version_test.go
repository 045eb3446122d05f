package broker_test

import (
	"encoding/binary"
	"fmt"
	"maps"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Lag monitors decode the offsets and the classic groups in __consumer_offsets. Apache Kafka 3.9 writes both in version 3.
func TestSettingKeepsRecordVersionsThatOlderMonitorsRead(t *testing.T) {
	t.Parallel()
	const offsetKey, groupKey = 1, 2
	for _, tt := range []struct {
		options []string
		offset  uint16
	}{
		{nil, 4},
		{[]string{"barnabas.offsets.max.record.version=3"}, 3},
	} {
		b := brokertest.Start(t, append(tt.options, "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1")...)
		fixture.ProduceN(t, b, "orders", 1)

		// One group commits its offset directly, and another in a transaction.
		member := fixture.NewClient(t, b, kgo.ConsumerGroup("plain"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit())
		if err := member.CommitRecords(t.Context(), member.PollFetches(t.Context()).Records()...); err != nil {
			t.Fatal(err)
		}
		session, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(b.Address()), kgo.TransactionalID("tx"),
			kgo.ConsumerGroup("transactional"), kgo.ConsumeTopics("orders"))
		if err != nil {
			t.Fatal(err)
		}
		defer session.Close()
		if err := session.Begin(); err != nil {
			t.Fatal(err)
		}
		session.PollFetches(t.Context())
		if committed, err := session.End(t.Context(), kgo.TryCommit); !committed || err != nil {
			t.Fatal(committed, err)
		}

		want := map[string]uint16{
			fmt.Sprint("plain ", offsetKey): tt.offset, fmt.Sprint("transactional ", offsetKey): tt.offset,
			fmt.Sprint("plain ", groupKey): 3, fmt.Sprint("transactional ", groupKey): 3,
		}
		got := map[string]uint16{}
		monitor := fixture.NewClient(t, b, kgo.ConsumeTopics("__consumer_offsets"))
		for len(got) < len(want) {
			monitor.PollFetches(t.Context()).EachRecord(func(r *kgo.Record) {
				var key kmsg.GroupMetadataKey // every key begins with its version and the group
				if err := key.ReadFrom(r.Key); err != nil {
					t.Fatal(err)
				}
				got[fmt.Sprint(key.Group, " ", key.Version)] = binary.BigEndian.Uint16(r.Value)
			})
		}
		if !maps.Equal(got, want) {
			t.Errorf("%v: the versions by group and key are %v, want %v", tt.options, got, want)
		}
	}
}
