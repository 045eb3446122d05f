package ledger

import (
	"testing"
	"time"
)

func TestRegisterAcceptsOnlyLinearizableHistories(t *testing.T) {
	type list [][3]time.Duration // sent, returned, value
	for _, tt := range []struct {
		name          string
		isEnd         bool
		writes, reads list
		want          bool
	}{
		{"reads during a write", false, list{{1, 2, 1}, {3, 9, 2}}, list{{4, 5, 1}, {6, 7, 2}}, true},
		{"a value goes back during a write", false, list{{1, 2, 1}, {3, 9, 2}}, list{{4, 5, 2}, {6, 7, 1}}, false},
		{"an overwritten value", false, list{{1, 2, 1}, {3, 4, 2}}, list{{5, 6, 1}}, false},
		{"only the last of three reads is old", false, list{{1, 2, 1}, {7, 8, 2}}, list{{3, 4, 1}, {5, 20, 1}, {9, 10, 1}}, false},
		{"the initial value after a write", false, list{{1, 2, 1}}, list{{5, 6, 0}}, false},
		{"concurrent commits", false, list{{1, 4, 1}, {2, 3, 2}}, list{{5, 6, 1}}, true},
		{"a failed commit takes effect late", false, list{{1, never, 1}, {3, 4, 2}}, list{{5, 6, 2}, {7, 8, 1}}, true},
		{"a failed commit is seen and then lost", false, list{{1, 2, 1}, {3, never, 2}}, list{{5, 6, 2}, {7, 8, 1}}, false},
		{"a value that was not committed", false, list{{1, never, 1}}, list{{5, 6, 7}}, false},
		{"a failed append moves the end", true, list{{1, 2, 1}, {3, never, 0}, {7, 8, 3}}, list{{5, 6, 2}, {9, 10, 3}}, true},
		{"a failed append explains no old end", true, list{{1, never, 0}, {3, 4, 2}}, list{{5, 6, 1}}, false},
		{"an end before its append", true, list{{1, never, 0}, {7, 8, 1}}, list{{5, 6, 1}}, false},
		{"two appends at one offset", true, list{{1, 2, 1}, {7, 8, 1}}, list{{5, 6, 1}}, false},
	} {
		r := register{isEnd: tt.isEnd}
		for _, o := range tt.writes {
			r.writes = append(r.writes, operation{sent: o[0], returned: o[1], value: int64(o[2])})
		}
		for _, o := range tt.reads {
			r.reads = append(r.reads, operation{sent: o[0], returned: o[1], value: int64(o[2]), query: "a read"})
		}
		if err := r.check(); (err == nil) != tt.want {
			t.Errorf("%s: %v", tt.name, err)
		}
	}
}
