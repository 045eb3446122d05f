package backup

import (
	"errors"
	"fmt"

	"github.com/barnabas-broker/barnabas/internal/client/records"
)

// Lack is something that a backup or a copy was to have, and does not. The rest is usable.
type Lack struct {
	Topic string `json:"topic,omitempty"` // empty if the lack can concern any topic
	What  string `json:"what"`            // such as "offsets 0 to 99 of orders-3"
	Why   string `json:"why"`

	advice string
	cause  error // of a request, if that is the reason; it gives the usual advice
}

// newLack returns the lack that err has caused.
func newLack(topic, what string, err error) Lack {
	l := Lack{Topic: topic, What: what, Why: err.Error(), cause: err}
	if e, ok := errors.AsType[*Error](err); ok {
		l.advice, l.cause = e.Advice, e.Err
	}
	return l
}

// lackOfGap returns the lack of some records. A gap without offsets stands for a whole partition.
func lackOfGap(g records.Gap) Lack {
	what := fmt.Sprintf("%s-%d from offset %d on", g.Topic, g.Partition, g.Start)
	switch {
	case g.Start >= g.End:
		what = fmt.Sprintf("the records of %s-%d", g.Topic, g.Partition)
	case !errors.Is(g.Err, records.ErrOpenTransaction) && !records.IsStall(g.Err):
		what = fmt.Sprintf("offsets %d to %d of %s-%d", g.Start, g.End-1, g.Topic, g.Partition)
	}
	l := newLack(g.Topic, what, g.Err)
	if errors.Is(g.Err, records.ErrOpenTransaction) {
		l.advice = "--timeout waits longer for it. `barnabas cluster hanging-transactions` finds one that will never end."
	}
	return l
}

func lacksOfGaps(gaps []records.Gap) (lacks []Lack) {
	for _, g := range gaps {
		lacks = append(lacks, lackOfGap(g))
	}
	return lacks
}

// errorOfGap is for a caller that cannot do without the records of a gap.
func errorOfGap(g records.Gap) error {
	if g.Start >= g.End {
		return wrapError(g.Err, "cannot read %s-%d", g.Topic, g.Partition)
	}
	return wrapError(g.Err, "cannot read %s-%d from offset %d on", g.Topic, g.Partition, g.Start)
}

// IncompleteError returns one error for each lack, or nil if there is none. lead begins each, as in "the backup lacks".
func IncompleteError(lead string, lacks []Lack) error {
	var errs []error
	for _, l := range lacks {
		errs = append(errs, &Error{What: lead + " " + l.What, Why: l.Why, Advice: l.advice, Err: l.cause})
	}
	return errors.Join(errs...)
}
