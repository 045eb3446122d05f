package ops

import (
	"errors"
	"math"
	"testing"

	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kerr"
)

func TestResetStaysInsideTheLog(t *testing.T) {
	name := protocol.TopicPartition{Topic: "t"}
	for _, tt := range []struct {
		name              string
		reset             Reset
		committed, atTime int64
		want              int64
		hasNote           bool
	}{
		{name: "earliest", reset: Reset{Method: ToEarliest}, committed: 15, want: 10},
		{name: "latest", reset: Reset{Method: ToLatest}, committed: 15, want: 20},
		{name: "current", committed: 15, want: 15},
		{name: "current, deleted by retention", committed: 5, want: 10, hasNote: true},
		{name: "current, none committed", committed: -1, want: 20, hasNote: true},
		{name: "offset after the end", reset: Reset{Method: ToOffset, Offset: 21}, want: 20, hasNote: true},
		{name: "shift back", reset: Reset{Method: ShiftBy, Offset: -2}, committed: 15, want: 13},
		{name: "shift that overflows", reset: Reset{Method: ShiftBy, Offset: math.MaxInt64}, committed: 15, want: 20, hasNote: true},
		{name: "time", reset: Reset{Method: ToTime}, atTime: 12, want: 12},
		{name: "all records are older", reset: Reset{Method: ToTime}, atTime: -1, want: 20},
		{name: "listed", reset: Reset{Method: ToListed, Offsets: map[protocol.TopicPartition]int64{name: 11}}, want: 11},
	} {
		c, err := tt.reset.newOffset(Position{TopicPartition: name, Committed: tt.committed, Start: 10, End: 20}, tt.atTime)
		if err != nil || c.From != tt.committed || c.Offset != tt.want || (c.Note != "") != tt.hasNote {
			t.Errorf("%s: %+v, %v", tt.name, c, err)
		}
	}
}

// If the error were taken for "no offset is committed", the group would move to the end.
func TestResetNeedsTheOffsetThatItKeepsOrShifts(t *testing.T) {
	p := Position{Committed: -1, End: 20, Err: kerr.UnstableOffsetCommit}
	for _, method := range []ResetMethod{ToCurrent, ShiftBy} {
		if c, err := (&Reset{Method: method}).newOffset(p, -1); !errors.Is(err, p.Err) {
			t.Errorf("method %d: %+v, %v", method, c, err)
		}
	}
}

func TestLagIncludesDeletedRecordsAndUnreadDoesNot(t *testing.T) {
	for _, tt := range []struct{ committed, reported, lag, unread int64 }{
		{committed: 15, reported: -1, lag: 5, unread: 5},
		{committed: 4, reported: -1, lag: 16, unread: 10},
		{committed: 25, reported: -1, lag: 0, unread: 0},
		{committed: -1, reported: -1, lag: -1, unread: 10},
		{committed: 15, reported: 2, lag: 2, unread: 2},
	} {
		p := Position{Committed: tt.committed, Lag: tt.reported, Unread: -1}
		p.setLag(ListedOffset{Offset: 10}, ListedOffset{Offset: 20})
		if p.Lag != tt.lag || p.Unread != tt.unread {
			t.Errorf("%+v: lag %d, unread %d", tt, p.Lag, p.Unread)
		}
	}
}
