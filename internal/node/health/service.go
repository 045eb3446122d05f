package health

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/exposition"
)

// refreshTimeout is how long a request for the open incidents waits for the settings of other brokers, and for the controller.
const refreshTimeout = 2 * time.Second

// Register adds the methods that list the incidents and check the next start.
func (w *Watch) Register(mux *adminapi.Mux) {
	adminapi.HandlePaged(mux, adminapi.Incidents, w.list)
	adminapi.Handle(mux, adminapi.CheckNextStart, func(ctx context.Context, _ adminapi.Filter, in adminapi.None) (adminapi.None, error) {
		return in, w.NextStart.Recheck(ctx)
	})
}

// list returns the open incidents and the notices, without those that name what the caller may not see.
func (w *Watch) list(ctx context.Context, may adminapi.Filter, _ adminapi.None) ([]incident.Incident, error) {
	ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
	defer cancel()
	var ofController []finding
	var checking sync.WaitGroup
	if !slices.ContainsFunc(w.Open(), func(i incident.Incident) bool { return i.Kind() == incident.KindQuorum }) { // which says more
		checking.Go(func() { ofController = w.checkController(ctx) })
	}
	w.RefreshSettings(ctx)
	checking.Wait()
	all := append(w.Open(), w.Notices()...)
	for _, f := range ofController {
		if !slices.ContainsFunc(all, func(i incident.Incident) bool { return i.Key == f.key }) {
			all = append(all, f.incident(time.Now()))
		}
	}
	return slices.DeleteFunc(all, func(i incident.Incident) bool { return isHidden(i, may) }), nil
}

// isHidden reports whether the caller lacks a permission on a topic or a group that an incident names. The members and offsets
// of an application also need Describe, as in DescribeGroups and OffsetFetch.
func isHidden(i incident.Incident, may adminapi.Filter) bool {
	needsDescribe := i.IsOfApplication()
	return slices.ContainsFunc(i.Names, func(name acl.Resource) bool {
		if name.Type == acl.ClusterResource || name.Type == acl.TransactionalIDResource {
			return !may(acl.Describe, name)
		}
		return !may(acl.DescribeConfigs, name) || (needsDescribe && !may(acl.Describe, name))
	})
}

// Incidents returns nothing, because the watch is what collects the incidents of all services. [Watch.Open] has its list.
func (w *Watch) Incidents() []incident.Incident { return nil }

// WriteMetrics writes the risks of the placement. The parts that other incidents concern have their own metrics.
func (w *Watch) WriteMetrics(out *exposition.Writer, _ bool) {
	out.Gauge("barnabas_placement_risks", "Racks, or machines, whose loss would stop writes. The status of the cluster names them.")
	for _, kind := range []string{rackDomain, machineDomain} {
		out.Int(int64(len(w.placementRisks(kind))), "domain", kind)
	}
}

// checkServices returns what the node's services have found themselves.
func (w *Watch) checkServices() (found []finding) {
	if w.Services == nil {
		return nil
	}
	for _, i := range w.Services() {
		found = append(found, finding{key: i.Key, cause: i.Cause, do: i.Do, broker: i.Broker, names: i.Names, subject: i.Subject, over: i.Over})
	}
	return found
}
