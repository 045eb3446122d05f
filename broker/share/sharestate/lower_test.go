package sharestate

import (
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/broker/share/locks"
	"github.com/barnabas-broker/barnabas/protocol"
)

func (s *state) hasFinished(offset int64) bool {
	for _, b := range s.batches {
		if b.First <= offset && offset <= b.Last {
			return b.State == locks.Acknowledged
		}
	}
	return offset < s.startOffset
}

// A coordinator, its successor and a restore keep exactly what was finished below the end.
func TestLoweredStateEndsWithTheLog(t *testing.T) {
	k := Key{Group: "g"}
	for seed := range uint64(500) {
		random := rand.New(rand.NewPCG(seed, 0))
		end := coordinator.LogEnd{Offset: random.Int64N(30), NextLeaderEpoch: 1, IsDeleted: true}
		live, loaded, restored := stateTable{}, stateTable{}, stateTable{}
		store := func(r *record, err error) {
			value := r.value
			if _, lowered := LowerRecord(r.key, value, func(string, protocol.UUID, int32) (coordinator.LogEnd, bool) { return end, true }); lowered != nil {
				value = lowered
			}
			if err := errors.Join(err, loaded.apply(r.key, r.value), restored.apply(r.key, value)); err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
		}
		store(live.initialize(k, 1, random.Int64N(10), 0))
		for range random.IntN(6) {
			first := random.Int64N(25)
			b := locks.Batch{First: first, Last: first + random.Int64N(5), State: locks.DeliveryState(2 * random.IntN(2)), Deliveries: 1}
			store(live.write(k, &Update{StateEpoch: 1, Write: locks.Write{StartOffset: random.Int64N(15), Batches: []locks.Batch{b}}}, 0))
		}
		before, r := *live[k], live.lower(k, end, 0)
		if err := loaded.apply(r.key, r.value); err != nil || live.lower(k, end, 0) != nil {
			t.Fatalf("seed %d: %v, or a repetition writes", seed, err)
		}
		for i, m := range []stateTable{live, loaded, restored} {
			for offset := range int64(30) {
				if m[k].hasFinished(offset) != (offset < end.Offset && before.hasFinished(offset)) {
					t.Fatalf("seed %d, table %d: %+v with the end %d has become %+v", seed, i, before, end.Offset, m[k])
				}
			}
		}
		if _, err := loaded.write(k, &Update{StateEpoch: 1}, 0); !errors.Is(err, protocol.ErrFencedLeaderEpoch) {
			t.Fatalf("seed %d: a late write of the old leader gets %v", seed, err)
		}
	}
}
