package cli

import (
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

func TestUncleanElectionKeepsRecords(t *testing.T) {
	type sizes = map[int32]int64
	isLive := func(id int32) bool { return id != 9 }
	for _, tt := range []struct {
		name                        string
		replicas, origin, lastKnown []int32
		isr                         []int32
		sizes                       sizes
		leader                      int32
		order                       []int32 // during the election, if it differs
		advice                      string
	}{
		{name: "the first live replica has records", replicas: []int32{9, 2, 1}, sizes: sizes{1: 90, 2: 10}, leader: 2},
		{name: "it is empty", replicas: []int32{9, 2, 3, 1}, sizes: sizes{1: 90, 2: 0, 3: 10}, leader: 1, order: []int32{1, 9, 2, 3}},
		{name: "it has no log yet", replicas: []int32{2, 1}, sizes: sizes{1: 90}, leader: 1, order: []int32{1, 2}},
		{name: "the records are on a replica that leaves", replicas: []int32{2}, origin: []int32{9, 1}, sizes: sizes{1: 90, 2: 0},
			leader: 1, order: []int32{1, 2}},
		{name: "all are empty", replicas: []int32{3, 2, 1}, sizes: sizes{1: 0, 2: 0}, leader: 2},
		{name: "none has a log", replicas: []int32{9, 2}, leader: 2},
		{name: "a last known replica comes first", replicas: []int32{2, 3, 1}, lastKnown: []int32{1}, sizes: sizes{1: 10, 2: 0, 3: 90}, leader: 1},
		{name: "it is empty too", replicas: []int32{1, 2}, lastKnown: []int32{2}, sizes: sizes{1: 10, 2: 0}, advice: "empty replica of broker 2"},
		{name: "the last replica in sync has lost its end", replicas: []int32{1, 2}, isr: []int32{1}, lastKnown: []int32{1}, sizes: sizes{1: 0, 2: 10},
			leader: 2, order: []int32{2, 1}},
	} {
		p := &ops.Partition{Topic: "orders", Leader: -1, Replicas: tt.replicas, Origin: tt.origin, ISR: tt.isr}
		got, err := planUncleanElection(p, isLive, ops.EligibleReplicas{LastKnown: tt.lastKnown}, tt.sizes)
		if err != nil || tt.advice != "" {
			if err == nil || tt.advice == "" || !strings.Contains(err.Error(), tt.advice) {
				t.Errorf("%s: the error is %v", tt.name, err)
			}
			continue
		}
		var order []int32
		if got.reorder != nil {
			order = got.reorder.To
		}
		if got.To != tt.leader || !slices.Equal(order, tt.order) {
			t.Errorf("%s: the leader is %d, with the order %v", tt.name, got.To, order)
		}
	}
}
