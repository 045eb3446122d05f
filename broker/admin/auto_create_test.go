package admin

import (
	"testing"

	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// A dedicated controller often has no default.replication.factor in its file. Its default of one replica must not apply if the
// broker's file asks for three.
func TestTopicOnDemandHasTheBrokersPartitionsAndReplicas(t *testing.T) {
	for _, c := range []struct {
		overrides  []string
		partitions int32
		replicas   int16
	}{
		{nil, -1, -1},
		{[]string{"num.partitions=4"}, 4, -1},
		{[]string{"num.partitions=1", "default.replication.factor=3"}, 1, 3},
	} {
		settings, err := config.Load(config.Options{Overrides: c.overrides, DefaultDataDir: t.TempDir()})
		if err != nil {
			t.Fatal(err)
		}
		h := &Handlers{Context: &request.Context{Config: func() *config.Config { return settings }}}
		if got := h.autoCreatedTopicSpec("orders"); got.Partitions != c.partitions || got.ReplicationFactor != c.replicas {
			t.Errorf("%v: %+v, want %d partitions and %d replicas", c.overrides, got, c.partitions, c.replicas)
		}
	}
}
