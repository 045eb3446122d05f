package auditsearch

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/broker/audit"
)

// followerOperation is the operation of an access by which a broker replicates a topic.
const followerOperation = "ClusterAction"

// Use says when a principal has read or written a topic. The times are those of the spans that reach into the period, so they can lie
// outside it by up to [audit.MaxSpan].
type Use struct {
	Principal string    `json:"principal"`
	Operation string    `json:"operation"`
	First     time.Time `json:"first"`
	Last      time.Time `json:"last"`
	// MayBeLater is true if the last use of a connection is not known, as after a crash. It can be up to [audit.MaxSpan] after Last.
	MayBeLater bool `json:"mayBeLater,omitempty"`
}

// Summarize returns who has read or written Filter.Topic, without the brokers' replication. It ignores Filter.Kind and Filter.Outcome.
func (s Search) Summarize(ctx context.Context) ([]Use, Result, error) {
	s.Kind, s.Outcome, s.withEnds = audit.Access, "", true
	uses, index := []Use{}, map[[2]string]int{}
	unended := map[spanKey]*Entry{}
	result, err := s.Run(ctx, func(e *Entry) error {
		if e.Operation == followerOperation {
			return nil
		}
		first, last := e.Time, e.Time
		if e.Outcome == audit.Ended {
			first, last = e.Since, e.Until
			delete(unended, keyOf(e, e.Since))
		} else if !e.Until.IsZero() {
			unended[keyOf(e, e.Time)] = e
		}
		key := [2]string{e.Principal, e.Operation}
		if _, isKnown := index[key]; !isKnown {
			index[key], uses = len(uses), append(uses, Use{Principal: e.Principal, Operation: e.Operation, First: first, Last: last})
		}
		u := &uses[index[key]]
		if first.Before(u.First) {
			u.First = first
		}
		if last.After(u.Last) {
			u.Last = last
		}
		return nil
	})
	for _, e := range unended {
		u := &uses[index[[2]string{e.Principal, e.Operation}]]
		u.MayBeLater = u.MayBeLater || e.Until.After(u.Last)
	}
	slices.SortFunc(uses, func(a, b Use) int {
		return cmp.Or(cmp.Compare(a.Principal, b.Principal), cmp.Compare(a.Operation, b.Operation))
	})
	return uses, result, err
}
