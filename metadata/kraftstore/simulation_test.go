package kraftstore

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/barnabas-broker/barnabas/metadata"
)

var firstSeed = flag.Uint64("sim.from", 1, "the first seed of the simulation")

// quorumLog is the log of one simulated controller.
type quorumLog struct {
	start    position // where the log begins: a snapshot has what was before
	snapshot string   // the state at start
	batches  []heldBatch
	leads    int32 // the epoch in which this controller leads, 0 for none. Another may lead in a later one.
	// highWatermark is what this controller as the leader knows to be committed, -1 at first.
	highWatermark int64
}

func (l *quorumLog) end() position {
	if n := len(l.batches); n > 0 {
		return l.batches[n-1].end()
	}
	return l.start
}

// endOf returns the end of the last epoch that is not after an epoch, as controllers do.
func (l *quorumLog) endOf(epoch int32) position {
	end := l.start
	for _, b := range l.batches {
		if b.header.LeaderEpoch <= epoch {
			end = b.end()
		}
	}
	return end
}

// append writes a batch with some records, each of which sets the same key.
func (l *quorumLog) append(r *rand.Rand) {
	base := l.end().offset
	var records [][]byte
	for i := range 1 + r.Int64N(3) {
		records = append(records, configRecord(metadata.GroupResource, "state", "last", fmt.Sprint(l.leads, "/", base+i)))
	}
	batch, _, err := nextBatch(batchOf(base, l.leads, records...))
	if err != nil {
		panic(err)
	}
	l.batches = append(l.batches, batch)
}

// stateAt returns the value of the key after the records before an offset.
func (l *quorumLog) stateAt(offset int64) string {
	state := l.snapshot
	for _, b := range l.batches {
		if b.end().offset <= offset {
			state = fmt.Sprint(b.header.LeaderEpoch, "/", b.end().offset-1)
		}
	}
	return state
}

// follow copies up to a number of batches from the log of a leader.
func (l *quorumLog) follow(leader *quorumLog, most int) {
	l.leads = 0
	if l.end().offset < leader.start.offset {
		l.start, l.snapshot, l.batches = leader.start, leader.snapshot, nil
	}
	for len(l.batches) > 0 {
		if end := l.end(); end.offset <= leader.end().offset && leader.epochBefore(end.offset) == end.epoch {
			break
		}
		l.batches = l.batches[:len(l.batches)-1]
	}
	for _, b := range leader.batches {
		if b.header.BaseOffset == l.end().offset && most > 0 {
			l.batches = append(l.batches, b)
			most--
		}
	}
}

// epochBefore returns the epoch of the record before an offset.
func (l *quorumLog) epochBefore(offset int64) int32 {
	epoch := l.start.epoch
	for _, b := range l.batches {
		if b.header.BaseOffset < offset {
			epoch = b.header.LeaderEpoch
		}
	}
	return epoch
}

// commit raises the high watermark of a leader to what a majority has.
func (l *quorumLog) commit(all []*quorumLog) {
	for _, b := range l.batches {
		have := 0
		for _, other := range all {
			if other.end().offset >= b.end().offset && other.epochBefore(b.end().offset) == b.header.LeaderEpoch {
				have++
			}
		}
		if 2*have > len(all) && b.header.LeaderEpoch == l.leads {
			l.highWatermark = max(l.highWatermark, b.end().offset)
		}
	}
}

// cut replaces the beginning of the log by a snapshot.
func (l *quorumLog) cut(offset int64) {
	for len(l.batches) > 0 && l.batches[0].end().offset <= offset {
		end := l.batches[0].end()
		l.snapshot, l.start, l.batches = l.stateAt(end.offset), end, l.batches[1:]
	}
}

// serve lets a replica fetch from a leader, whose response has up to a number of batches.
func (l *quorumLog) serve(r *replica, most int) (*replica, error) {
	at := r.position()
	if l.start.offset > 0 && (at.offset < l.start.offset || (at.offset == l.start.offset && at.epoch != l.start.epoch) || at.epoch < l.start.epoch) {
		s, err := r.beginSnapshot(l.start)
		if err != nil {
			return nil, err
		}
		if err := s.add(batchOf(0, 0, configRecord(metadata.GroupResource, "state", "last", l.snapshot))); err != nil {
			return nil, err
		}
		return s.finish(1)
	}
	if end := l.endOf(at.epoch); at != (position{}) && (end.epoch != at.epoch || end.offset < at.offset) {
		if err := r.truncate(end); err != nil {
			return nil, err
		}
		if r.position() == at {
			return nil, fmt.Errorf("at %+v for ever, the logs part at %+v", at, end)
		}
		return r, nil
	}
	var records []byte
	for _, b := range l.batches {
		if b.end().offset > at.offset && most > 0 {
			records = append(records, b.bytes...)
			most--
		}
	}
	if err := r.add(records); err != nil {
		return nil, err
	}
	_, err := r.applyCommitted(l.highWatermark, 1)
	return r, err
}

// Controllers follow each other, also before all have heard of the one before, and truncate their logs. Whatever a broker gets from
// them, its image has exactly what was committed, and it never stands still.
func TestReplicaHasWhatWasCommitted(t *testing.T) { checkHistories(t, 100) }

func checkHistories(t *testing.T, count uint64) {
	for seed := *firstSeed; seed < *firstSeed+count; seed++ {
		if err := simulate(t, rand.New(rand.NewPCG(seed, 0))); err != nil {
			t.Fatalf("-sim.from=%d: %v", seed, err)
		}
	}
}

func simulate(t *testing.T, random *rand.Rand) error {
	logs := []*quorumLog{{}, {}, {}}
	r, epoch, known := newTestReplica(t), int32(0), int32(0)
	committed := map[int64]string{0: ""} // the state at the end of each batch
	for range 400 {
		l := logs[random.IntN(len(logs))]
		switch random.IntN(8) {
		case 0:
			if random.IntN(3) > 0 {
				continue
			}
			votes := 0
			for _, other := range logs {
				if end, theirs := l.end(), other.end(); end.epoch > theirs.epoch || (end.epoch == theirs.epoch && end.offset >= theirs.offset) {
					votes++
				}
			}
			if 2*votes > len(logs) {
				epoch++
				l.leads, l.highWatermark = epoch, -1
				l.append(random)
			}
		case 1, 2:
			if l.leads > 0 {
				l.append(random)
			}
		case 3, 4:
			if other := logs[random.IntN(len(logs))]; other.leads == epoch && other != l && epoch > 0 {
				l.follow(other, random.IntN(4))
			}
		case 5:
			if l.leads == epoch && l.leads > 0 {
				l.commit(logs)
				for _, b := range l.batches {
					if end := b.end().offset; end <= l.highWatermark {
						committed[end] = l.stateAt(end)
					}
				}
			}
		case 6:
			if random.IntN(4) == 0 && l.leads > 0 {
				l.cut(l.highWatermark - random.Int64N(4))
			}
		case 7:
			if l.leads == 0 || l.leads < known {
				continue // it does not serve, or this broker has heard of a later leader
			}
			known = l.leads
			next, err := l.serve(r, random.IntN(4))
			if err != nil {
				return err
			}
			r = next
			if got, want := r.image.Config(metadata.GroupResource, "state")["last"], committed[r.start.offset]; got != want || (r.start.offset > 0 && want == "") {
				return fmt.Errorf("the image at %d has %q, not %q", r.start.offset, got, want)
			}
		}
	}
	return nil
}
