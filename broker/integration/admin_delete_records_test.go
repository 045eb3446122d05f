package integration

import (
	"errors"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Apache Kafka 4.4.0 gives these responses.
func TestDeleteRecordsIsRejectedOnlyForCompactionAlone(t *testing.T) {
	client := fixture.NewClient(t, brokertest.Start(t))
	admin := kadm.NewClient(client)
	for _, tt := range []struct {
		topic, policy string
		want          error
	}{{"none", "", nil}, {"both", "compact,delete", nil}, {"compacted", "compact", kerr.PolicyViolation}} {
		if _, err := admin.CreateTopic(t.Context(), 1, 1, map[string]*string{"cleanup.policy": &tt.policy}, tt.topic); err != nil {
			t.Fatal(err)
		}
		if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: tt.topic, Key: []byte("k")}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		var offsets kadm.Offsets
		offsets.AddOffset(tt.topic, 0, 1, -1)
		deleted, err := admin.DeleteRecords(t.Context(), offsets)
		if err != nil {
			t.Fatal(err)
		}
		if got := deleted[tt.topic][0]; !errors.Is(got.Err, tt.want) || (tt.want == nil && got.LowWatermark != 1) {
			t.Errorf("cleanup.policy=%s: %+v", tt.policy, got)
		}
	}
}
