package replication

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestComparisonWithTheLeaderPassesDamage(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	var batches []byte
	for offset, value := range []string{"first", "second", "third"} {
		var err error
		batches, err = protocol.AppendBatch(batches, protocol.BatchOptions{BaseOffset: int64(offset)}, protocol.Record{Value: []byte(value)})
		check(err)
	}
	options, tp := log.ManagerOptions{Dirs: []string{t.TempDir()}, NodeID: 1, NoBackground: true}, protocol.TopicPartition{Topic: "t"}
	logs, err := log.OpenManager(t.Context(), options)
	check(err)
	l, err := logs.Create(tp, protocol.UUID{1}, nil, "")
	check(err)
	check(l.BecomeFollower(0))
	_, err = l.AppendAsFollower(batches, 0)
	check(err)
	check(logs.Close(t.Context()))
	check(os.WriteFile(filepath.Join(l.Dir(), "00000000000000000000.log"), bytes.Replace(batches, []byte("second"), []byte("Second"), 1), 0o600))
	logs, err = log.OpenManager(t.Context(), options)
	check(err)
	defer logs.Close(t.Context())

	rest, next, err := skipMatchingBatches(logs.Get(tp), 0, batches)
	if len(rest) > 0 || next != 3 || err != nil || len(logs.Damage()) != 1 {
		t.Errorf("the logs match up to offset %d, %d bytes differ, and the damage is %v: %v", next, len(rest), logs.Damage(), err)
	}
}
