package ledger

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// event is something that a track takes in: a record that is read, or acknowledged.
type event struct {
	acked  bool
	id     id
	offset int64
}

func TestTrackFindsBrokenPromises(t *testing.T) {
	read := func(offset int64, producer uint32, number int64) event {
		return event{acked: false, id: id{producer, number}, offset: offset}
	}
	acked := func(offset int64, producer uint32, number int64) event {
		return event{acked: true, id: id{producer, number}, offset: offset}
	}
	for _, tt := range []struct {
		name       string
		idempotent bool
		deletable  int64
		events     []event
		ok         bool
	}{
		{"in order", true, 0, []event{acked(0, 0, 0), read(0, 0, 0), read(1, 0, 1), acked(1, 0, 1)}, true},
		{"two producers", true, 0, []event{read(0, 0, 0), read(1, 1, 0), read(2, 0, 1), read(3, 1, 1)}, true},
		{"duplicate of an idempotent producer", true, 0, []event{read(0, 0, 0), read(1, 0, 0)}, false},
		{"sent again", false, 0, []event{read(0, 0, 0), read(1, 0, 1), read(2, 0, 0), read(3, 0, 1), read(4, 0, 2)}, true},
		{"lost", true, 0, []event{read(0, 0, 0), read(1, 0, 2)}, false},
		{"out of order", false, 0, []event{read(0, 0, 0), read(1, 0, 2)}, false},
		{"offset left out", true, 0, []event{read(0, 0, 0), read(2, 0, 1)}, false},
		{"offset read again", true, 0, []event{read(0, 0, 0), read(0, 0, 1)}, false},
		{"replaced after the acknowledgement", true, 0, []event{acked(0, 0, 0), read(0, 1, 0)}, false},
		{"replaced before the acknowledgement", true, 0, []event{read(0, 1, 0), acked(0, 0, 0)}, false},
		{"acknowledged twice", true, 0, []event{read(0, 0, 0), acked(0, 0, 0), acked(0, 0, 0)}, false},
		{"deleted before it was read", true, 5, []event{read(0, 0, 0), read(5, 0, 5), read(6, 0, 6)}, true},
		{"lost after a deletion", true, 5, []event{read(5, 0, 5), read(6, 0, 7)}, false},
		{"too much deleted", true, 5, []event{read(0, 0, 0), read(6, 0, 6)}, false},
	} {
		track := newTrack("t-0", tt.idempotent, tt.deletable > 0)
		track.deletable = tt.deletable
		var err error
		for _, e := range tt.events {
			if err != nil {
				t.Errorf("%s: %v before the end", tt.name, err)
			}
			if e.acked {
				err = track.acknowledged(e.id, e.offset)
			} else {
				err = track.read(&kgo.Record{Topic: "t", Offset: e.offset, Value: e.id.value()})
			}
		}
		if (err == nil) != tt.ok {
			t.Errorf("%s: %v", tt.name, err)
		}
	}
}

func TestTrackFindsRecordsThatChangeBetweenTwoReadings(t *testing.T) {
	reading := func(numbers ...int64) *track {
		track := newTrack("t-0", false, false)
		for offset, number := range numbers {
			if err := track.read(&kgo.Record{Offset: int64(offset), Value: id{number: number}.value()}); err != nil {
				t.Fatal(err)
			}
		}
		return track
	}
	first := reading(0, 1, 1, 2)
	if err := first.same(reading(0, 1, 1, 2)); err != nil {
		t.Error(err)
	}
	if err := first.same(reading(0, 1, 0, 1)); err == nil {
		t.Error("other records went unnoticed")
	}
}

func TestGroupMaySkipNothing(t *testing.T) {
	track := newTrack("t-0", true, false)
	for _, offset := range []int64{0, 1, 2, 1, 2, 3} {
		if err := track.groupRead(offset); err != nil {
			t.Error(err)
		}
	}
	if err := track.groupRead(5); err == nil {
		t.Error("a skipped offset went unnoticed")
	}
}
