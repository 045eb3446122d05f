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
