package ledger

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// id names a record: each producer numbers those of a partition from 0 on.
type id struct {
	producer uint32
	number   int64
}

const valueSize = 100

func (i id) value() []byte {
	value := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32(make([]byte, 0, valueSize), i.producer), uint64(i.number))
	return value[:valueSize]
}

// key is what compaction keeps one record of.
func (i id) key() uint32 { return i.producer<<8 | uint32(i.number%50) }

func idOf(r *kgo.Record) (i id, err error) {
	if len(r.Value) != valueSize {
		return i, fmt.Errorf("%s-%d: offset %d has a record that was never sent: %.40q", r.Topic, r.Partition, r.Offset, r.Value)
	}
	return id{binary.BigEndian.Uint32(r.Value), int64(binary.BigEndian.Uint64(r.Value[4:]))}, nil
}

// track is what is known of one partition. Since records are numbered and read in their order, little has to be kept.
type track struct {
	name       string
	idempotent bool
	deletes    bool // records at its start are deleted

	mu       sync.Mutex
	acked    int64            // how many records
	highest  int64            // one past the highest offset that was acknowledged
	newest   time.Time        // when something was acknowledged
	position int64            // offset that the reader reads next
	next     map[uint32]int64 // number that it expects, by producer
	skipped  bool             // records were deleted before they were read
	digest   [sha256.Size]byte
	// Records by offset, which the reader has yet to see, or the producer to hear of.
	unread, unacked map[int64]id

	deletable int64 // records below this offset may be deleted on request
	group     int64 // offset that the group reads next
}

// limit is the offset below which records may be deleted.
func (t *track) limit() int64 {
	if strings.HasPrefix(t.name, retained) {
		return max(t.deletable, t.highest-retainedCount)
	}
	return t.deletable
}

func newTrack(name string, idempotent, deletes bool) *track {
	return &track{name: name, idempotent: idempotent, deletes: deletes, next: map[uint32]int64{}, unread: map[int64]id{}, unacked: map[int64]id{}}
}

// read takes in what the reader has read.
func (t *track) read(r *kgo.Record) error {
	i, err := idOf(r)
	if err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if r.Offset != t.position {
		if r.Offset < t.position || r.Offset > t.limit() {
			return fmt.Errorf("%s: offset %d was read after %d; records below %d may be deleted", t.name, r.Offset, t.position-1, t.limit())
		}
		t.skip(r.Offset)
	}
	t.position++
	t.digest = sha256.Sum256(append(t.digest[:], r.Value[:12]...))
	expected, known := t.next[i.producer]
	switch {
	case !known && t.skipped: // its first records may be among the deleted ones
	case i.number > expected:
		return fmt.Errorf("%s: record %v is at offset %d, where %d was expected: lost or out of order", t.name, i, r.Offset, expected)
	case i.number < expected && t.idempotent:
		return fmt.Errorf("%s: record %v is at offset %d again, where %d was expected", t.name, i, r.Offset, expected)
	}
	t.next[i.producer] = max(expected, i.number+1)
	if acked, ok := t.unread[r.Offset]; ok && acked != i {
		return fmt.Errorf("%s: offset %d has record %v and was acknowledged for %v", t.name, r.Offset, i, acked)
	} else if ok {
		delete(t.unread, r.Offset)
	} else {
		t.unacked[r.Offset] = i
	}
	return nil
}

// skip moves the reader on to an offset: everything below is deleted.
func (t *track) skip(to int64) {
	t.position, t.skipped = to, true
	clear(t.next)
	maps.DeleteFunc(t.unread, func(offset int64, _ id) bool { return offset < to })
}

// acknowledged takes in an acknowledgement.
func (t *track) acknowledged(i id, offset int64) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.acked++
	t.newest = time.Now()
	t.highest = max(t.highest, offset+1)
	if read, ok := t.unacked[offset]; ok && read != i {
		return fmt.Errorf("%s: offset %d was acknowledged for record %v and has %v", t.name, offset, i, read)
	} else if ok {
		delete(t.unacked, offset)
	} else if offset >= t.position {
		t.unread[offset] = i
	} else if !t.skipped {
		return fmt.Errorf("%s: offset %d was acknowledged twice", t.name, offset)
	}
	return nil
}

// groupRead takes in what a member of the group has read. It may read twice, and skip nothing.
func (t *track) groupRead(offset int64) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if offset > t.group {
		return fmt.Errorf("%s: the group went from offset %d to %d", t.name, t.group, offset)
	}
	t.group = max(t.group, offset+1)
	return nil
}

// behind says what of the offsets below a mark the reader lacks.
func (t *track) behind(mark int64) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.position >= mark {
		return ""
	}
	return fmt.Sprintf("%s from offset %d to %d; ", t.name, t.position, mark)
}

// mark returns one past the highest offset that was acknowledged.
func (t *track) mark() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.highest
}

// same says whether another reader has read the same to the end.
func (t *track) same(again *track) error {
	equal := t.digest == again.digest
	if t.deletes {
		equal = true
		for producer, next := range again.next {
			equal = equal && next == t.next[producer]
		}
	}
	if !equal {
		return fmt.Errorf("%s: other records are read than before", t.name)
	}
	return nil
}
