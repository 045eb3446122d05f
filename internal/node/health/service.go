package health

import (
	"context"
	"maps"
	"slices"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/exposition"
)

// Register adds the methods that list the incidents and check the next start.
func (w *Watch) Register(mux *adminapi.Mux) {
	adminapi.HandlePaged(mux, adminapi.Incidents, w.list)
	adminapi.HandlePaged(mux, adminapi.Notices, w.listNotices)
	adminapi.Handle(mux, adminapi.CheckNextStart, func(ctx context.Context, _ adminapi.Filter, _ adminapi.None) (next adminapi.NextStart, err error) {
		err = w.NextStart.Recheck(ctx)
		// The settings of a start that would fail may be incomplete, and a login with them could lock an account.
		if err == nil && w.NextCutOff != nil && len(w.NextStart.Obstacles()) == 0 {
			next.CutOff = w.NextCutOff(ctx)
		}
		return next, err
	})
}

// list returns the open incidents, without those that name what the caller may not see.
func (w *Watch) list(ctx context.Context, may adminapi.Filter, _ adminapi.None) ([]incident.Incident, error) {
	w.Refresh(ctx)
	return slices.DeleteFunc(w.Open(), func(i incident.Incident) bool { return isHidden(i, may) }), nil
}

// listNotices is list for the page of a group or a topic. It starts no check, so a page can call it every few seconds.
// Without a subject it returns the notices of all groups.
func (w *Watch) listNotices(_ context.Context, may adminapi.Filter, about incident.Subject) ([]incident.Incident, error) {
	return slices.DeleteFunc(w.Open(), func(i incident.Incident) bool {
		concerns := (about.Group != "" && i.Subject.Group == about.Group) || (about.Topic != "" && i.Subject.Topic == about.Topic)
		concerns = concerns || (about == incident.Subject{} && i.Subject.Group != "")
		return !concerns || !i.Row().IsOfApplication || isHidden(i, may)
	}), nil
}

// isHidden reports whether the caller lacks a permission on a topic or a group that an incident names. The members and offsets
// of an application also need Describe, as in DescribeGroups and OffsetFetch.
func isHidden(i incident.Incident, may adminapi.Filter) bool {
	needsDescribe := i.Row().IsOfApplication
	return slices.ContainsFunc(i.Names, func(name acl.Resource) bool {
		if name.Type == acl.ClusterResource || name.Type == acl.TransactionalIDResource {
			return !may(acl.Describe, name)
		}
		return !may(acl.DescribeConfigs, name) || (needsDescribe && !may(acl.Describe, name))
	})
}

// Incidents returns nothing, because the watch is what collects the incidents of all services. [Watch.Open] has its list.
func (w *Watch) Incidents() []incident.Incident { return nil }

// maxSubjectSeries limits the series with a subject, for each kind.
const maxSubjectSeries = 50

// WriteMetrics writes the number of open incidents of each kind, and of each application. As the other metrics, it names groups and
// clients to each reader of the metrics.
func (w *Watch) WriteMetrics(out *exposition.Writer, _ bool) {
	w.isScraped.Store(true)
	counts := countBySubject(w.Open())
	out.Gauge("barnabas_incidents", "Open incidents that this node reports. The notices of an application have the label subject.")
	for _, row := range incident.Table() {
		out.Int(counts[row.Kind][""], "kind", string(row.Kind), "severity", string(row.Severity))
		for _, subject := range slices.Sorted(maps.Keys(counts[row.Kind])) {
			if subject != "" {
				out.Int(counts[row.Kind][subject], "kind", string(row.Kind), "severity", string(row.Severity), "subject", subject)
			}
		}
	}
}

// countBySubject counts incidents by their kind and their label. The label is empty for those of the cluster, and beyond the limit.
func countBySubject(open []incident.Incident) map[incident.Kind]map[string]int64 {
	counts := map[incident.Kind]map[string]int64{}
	for _, i := range open {
		if counts[i.Kind] == nil {
			counts[i.Kind] = map[string]int64{"": 0}
		}
		label := i.Subject.Label()
		hasRoom := counts[i.Kind][label] > 0 || len(counts[i.Kind]) <= maxSubjectSeries
		if !i.Row().IsOfApplication || !hasRoom {
			label = ""
		}
		counts[i.Kind][label]++
	}
	return counts
}
