package replication

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/barnabas-broker/barnabas/log"
)

func TestOnlyOffsetsThatNoSourceHasAreLost(t *testing.T) {
	whole, part := log.OffsetRange{From: 10, To: 20}, log.OffsetRange{From: 12, To: 15}
	lacks, has := &log.NoCopyError{Reason: "it lacks them"}, &log.NoCopyError{Reason: "it is compacted differently", HasRecords: true}
	type response struct {
		offer
		err error
	}
	names := map[RepairState]string{Repairing: "repairing", WaitingForReplicas: "waiting", NoGoodCopy: "lost", Blocked: "blocked"}
	for want, responses := range map[string][]response{
		"8-10 repairing, 10-20 lost, ":                            {{offer{2, whole}, lacks}, {offer{objectStore, whole}, lacks}},
		"8-10 repairing, 10-20 blocked, ":                         {{offer{2, whole}, has}, {offer{3, whole}, lacks}},
		"8-10 repairing, 10-12 lost, 12-15 blocked, 15-20 lost, ": {{offer{2, whole}, lacks}, {offer{2, part}, log.ErrTxnUndecided}},
		"8-10 repairing, 10-20 waiting, ":                         {{offer{2, part}, has}, {offer{objectStore, whole}, &sourceError{objectStore, errSourceDown}}},
		"8-10 repairing, 10-20 repairing, ":                       {{offer{2, whole}, syscall.ENOSPC}, {offer{3, whole}, &sourceError{3, errSourceDown}}},
	} {
		r := rangeRepair{damaged: whole, outcome: Repair{State: NoGoodCopy}}
		for _, each := range responses {
			r.note(each.offer, each.err)
		}
		var states repairStates
		states.set(testTopic, r.states())
		got := ""
		for _, each := range states.of(log.Damage{Partition: testTopic, From: 8, To: 20}) {
			got += fmt.Sprintf("%d-%d %s, ", each.From, each.To, names[each.State])
		}
		if got != want {
			t.Errorf("the states are %q, want %q", got, want)
		}
	}
}
