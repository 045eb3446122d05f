package console

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/internal/client/mirrorctl"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata"
)

// mirrorTopicsOnPage limits the rows of one mirror. Topics with problems come first, then those with the most lag.
const mirrorTopicsOnPage = 500

// mirrorSection is one mirror on the page.
type mirrorSection struct {
	mirrorapi.Report
	Sums mirrorapi.Summary
	More int
	// Troubled has the first groups that do not follow the source.
	Troubled []mirrorapi.Group
}

// chip is a word with a colour.
type chip struct{ Text, Class string }

// StateOf says what a topic does now. Its state in the metadata stays "mirroring" while the source is down.
func (s mirrorSection) StateOf(t mirrorapi.Topic) chip {
	isStale := slices.ContainsFunc(t.Led, func(p mirrorapi.Partition) bool { return p.IsStale })
	switch {
	case t.State == metadata.MirrorWritable:
		return chip{Text: string(t.State)}
	case t.State == metadata.MirrorFailed:
		return chip{string(t.State), "bad"}
	case t.State == metadata.MirrorSwitching, t.State == metadata.MirrorDraining:
		return chip{string(t.State), "warn"}
	case s.Paused:
		return chip{"paused", "warn"}
	case isStale || t.PartitionProblem() != "":
		return chip{"not copying", "bad"}
	case t.Problem() != "":
		return chip{string(t.State), "warn"}
	}
	return chip{string(t.State), "good"}
}

// HasLag reports whether any leader has reported its lag.
func (s mirrorSection) HasLag() bool {
	return slices.ContainsFunc(s.TopicStates, func(t mirrorapi.Topic) bool { return len(t.Led) > 0 })
}

func (v *pageRequest) mirrorsPage() error {
	brokers, err := ops.BrokerIDs(v.ctx, v.newOpsClient())
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(v.cluster.ctx, ops.BrokerTimeout)
	defer cancel()
	bounded := &cluster{ctx: ctx, options: v.cluster.options, who: v.cluster.who, conns: map[int32]*brokerConn{}}
	defer bounded.close()
	reports, errs := ops.AskEach(brokers, func(id int32) ([]mirrorapi.Report, error) {
		return mirrorctl.Ask(ctx, ops.AtBroker(bounded.newOpsClient(), id))
	})
	if code, ok := errors.AsType[*kerr.Error](errors.Join(errs...)); ok {
		return responseError(code.Code, nil, acl.DescribeConfigs, acl.Cluster())
	}
	if err := cmp.Or(errs...); err != nil && !slices.Contains(errs, nil) {
		return err
	}
	var sections []mirrorSection
	for _, r := range mirrorapi.Merge(slices.Concat(reports...)) {
		slices.SortStableFunc(r.TopicStates, func(a, b mirrorapi.Topic) int {
			return cmp.Or(strings.Compare(b.Problem(), a.Problem()), cmp.Compare(b.LagTime(), a.LagTime()), cmp.Compare(b.Lag(), a.Lag()))
		})
		section := mirrorSection{Report: r, Sums: r.Summary(), More: max(0, len(r.TopicStates)-mirrorTopicsOnPage)}
		section.TopicStates = r.TopicStates[:len(r.TopicStates)-section.More]
		troubled := slices.DeleteFunc(r.GroupStates, func(g mirrorapi.Group) bool { return !g.HasProblem() })
		section.Troubled = troubled[:min(len(troubled), mirrorTopicsOnPage)]
		sections = append(sections, section)
	}
	return v.showPage("mirrors", "Mirrors", "mirrors", sections)
}
