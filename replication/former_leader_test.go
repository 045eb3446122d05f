package replication

import (
	"testing"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestFormerLeaderAcknowledgesOnlyWhatItsSuccessorCommits(t *testing.T) {
	m, p := steppedLeader(t, Options{}, 1, 2, 3)
	appendTo(t, p, "copied")
	appendTo(t, p, "not copied")
	copied, lost := Acknowledgement{LeaderEpoch: 5, Offset: 1}, Acknowledgement{LeaderEpoch: 5, Offset: 2}
	mustApply(t, m, command(2, 1, 6, 1, 1, 2, 3))
	if isKept, isCommitted := p.fateOf(copied); !isKept || isCommitted {
		t.Errorf("before the first fetch: kept: %v, committed: %v", isKept, isCommitted)
	}

	// The successor commits another record at the offset of the second.
	other, successor := steppedLeader(t, Options{}, 1)
	appendTo(t, successor, "copied")
	mustApply(t, other, command(1, 1, 6, 1, 1))
	appendTo(t, successor, "another")
	data, err := successor.log.Load().ReadLocal(1, 1<<20, log.UpToLogEnd, true)
	if err != nil {
		t.Fatal(err)
	}
	defer data.Region.Release()
	batch, _ := data.Region.AppendOpened(nil)
	if err := p.truncateDiverging(6, 5, 1); err != nil {
		t.Fatal(err)
	}
	if _, err := p.appendFromLeader(6, batch, 2, 0); err != nil {
		t.Fatal(err)
	}
	for a, want := range map[Acknowledgement]error{copied: nil, lost: protocol.ErrNotLeaderOrFollower} {
		result := make(chan error)
		p.WhenCommittedBySuccessor(a, func(err error) { result <- err })
		if got := <-result; got != want {
			t.Errorf("the record before offset %d: %v, want %v", a.Offset, got, want)
		}
	}
}

// A producer that is not idempotent would store a rejected record twice, so the default must not rule the wait out.
func TestFormerLeaderAcknowledgesOnlyWhatItsSuccessorHasSynced(t *testing.T) {
	for durable, want := range map[log.Durability]error{log.DurableOn: nil, log.DurableOff: protocol.ErrNotLeaderOrFollower} {
		m, settings := testManager(t, 1), durableSettings(durable)
		m.Apply([]Command{command(1, 1, 5, 0, 1, 2, 3)}, settings)
		p := m.Get(testTopic.Topic, 0)
		appendTo(t, p, "copied")
		m.Apply([]Command{command(2, 1, 6, 1, 1, 2, 3)}, settings)
		if _, err := p.appendFromLeader(6, nil, 1, 0); err != nil {
			t.Fatal(err)
		}
		result := make(chan error)
		p.WhenCommittedBySuccessor(Acknowledgement{LeaderEpoch: 5, Offset: 1, Synced: true}, func(err error) { result <- err })
		if got := <-result; got != want {
			t.Errorf("with %v: %v, want %v", durable, got, want)
		}
	}
}
