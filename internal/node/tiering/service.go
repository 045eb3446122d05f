package tiering

import (
	"context"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
)

// Register adds the method that says what the object store has of topics.
func (m *Manager) Register(mux *adminapi.Mux) {
	adminapi.Handle(mux, adminapi.RemoteSummaries, m.summaries)
}

// summaries leaves out the topics that do not exist or are not tiered.
func (m *Manager) summaries(_ context.Context, _ adminapi.Filter, in adminapi.Topics) (map[string]*metadata.RemoteSummary, error) {
	image, all := m.image.Load(), map[string]*metadata.RemoteSummary{}
	for _, name := range in.Names {
		if t := image.Topic(name); t != nil && image.IsTiered(name) && all[name] == nil {
			all[name] = new(image.RemoteSummary(t))
		}
	}
	return all, nil
}

// Incidents makes one incident of all tasks that keep failing, because they mostly have one cause.
func (m *Manager) Incidents() []incident.Incident {
	failures := m.LastingFailures()
	if len(failures) == 0 {
		return nil
	}
	slices.SortFunc(failures, func(a, b Failure) int { return strings.Compare(a.Task, b.Task) })
	var tasks []string
	for _, f := range failures {
		tasks = append(tasks, f.Task)
	}
	return []incident.Incident{{
		Key: "remote", Broker: new(m.opts.NodeID), Over: "Tiered storage no longer fails",
		Cause: "Tiered storage fails (" + strings.Join(tasks, ", ") + "): " + config.HideURLSecrets(failures[0].Err.Error()),
		Do: "run `barnabas doctor` with this broker's server.properties on its machine; " +
			"records that are not copied stay on the disks, which can fill",
	}}
}
