package ledger

import (
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

func TestMembersFindsBrokenPromises(t *testing.T) {
	at := func(offset int64) []*kgo.Record { return []*kgo.Record{{Offset: offset}} }
	for name, test := range map[string]struct {
		then   func(*Members)
		broken bool
	}{
		"a partition moves": {func(l *Members) { l.release("a", []int32{0}); l.own("b", []int32{0}); l.read("b", at(2)) }, false},
		"two owners":        {func(l *Members) { l.own("b", []int32{0}) }, true},
		"a skipped record":  {func(l *Members) { l.read("a", at(3)) }, true},
		"an offset back":    {func(l *Members) { l.read("a", at(0)) }, true},
		"a late commit":     {func(l *Members) { l.read("a", at(1)) }, false},
	} {
		c := new(cluster.Cluster)
		l := NewMembers(&Input{c: c}, nil)
		l.own("a", []int32{0})
		l.noteCommit(l.read("a", at(0)), errors.New("no response"))
		l.noteCommit(l.read("a", at(1)), nil)
		test.then(l)
		if (c.Err() != nil) != test.broken {
			t.Errorf("%s: %v", name, c.Err())
		}
	}
}

func TestSharesFindsDeliveryAfterAcceptance(t *testing.T) {
	c := new(cluster.Cluster)
	l := NewShares(&Input{c: c}, nil)
	accept := func(succeeded bool, asked time.Time) {
		l.confirm("a", l.deliver([]*kgo.Record{{Offset: 1}}), map[int32]bool{0: succeeded}, asked)
	}
	before, after := time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	accept(false, before)
	accept(true, after)
	accept(true, before)
	if c.Err() != nil {
		t.Fatal(c.Err())
	}
	accept(true, after)
	if c.Err() == nil {
		t.Error("a record is delivered again, and the ledger holds")
	}
}
