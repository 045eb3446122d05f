package raftstore

import (
	"errors"
	"fmt"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestRewrittenSettingsLeaveAShortLogAndTheNodeStartsAgain(t *testing.T) {
	opts := testOptions(t, t.TempDir())
	opts.Controller.Budget, opts.NoSync = 4<<20, true
	s := open(t, opts)
	register(t, s)
	set := func(group string, value int) error {
		r := metadata.ConfigReplacement{Resource: metadata.ConfigResource{Type: metadata.GroupResource, Name: group}}
		for key := range 5 {
			r.Entries = append(r.Entries, metadata.ConfigEntry{Name: fmt.Sprint(key), Value: new(fmt.Sprintf("%030000d", value))})
		}
		results, err := s.AlterConfigs(t.Context(), metadata.AlterConfigs{Replacements: []metadata.ConfigReplacement{r}})
		if err != nil {
			return err
		}
		return results[0].Err
	}
	for i := range 70 { // seven entries reach minSnapshotBytes
		if err := set("g", i); err != nil {
			t.Fatal(err)
		}
		testkit.Eventually(t, "a snapshot", func() bool { return s.machine.growth.bytes.Load() < minSnapshotBytes })
	}
	if first, err := s.log.FirstIndex(); err != nil || s.raft.LastIndex()-first > 45 {
		t.Errorf("the log has the entries %d to %d: %v", first, s.raft.LastIndex(), err)
	}
	if err := set("other", 0); !errors.Is(err, protocol.ErrPolicyViolation) {
		t.Errorf("settings above the budget: %v", err)
	}

	size := s.Image().Size()
	s.Close()
	opts.Controller.Budget = 1 << 10
	s = open(t, opts)
	if m := s.Image(); m.Size() != size || m.Broker(1).Budget != 4<<20 {
		t.Errorf("the size is %v, want %v; the broker is %+v", m.Size(), size, m.Broker(1))
	}
	register(t, s)
}
