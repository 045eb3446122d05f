package tiering

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
)

// Register adds the methods of `barnabas remote`, and the one that says what the object store has of topics.
func (m *Manager) Register(mux *adminapi.Mux) {
	adminapi.Handle(mux, adminapi.RemoteSummaries, m.summaries)
	adminapi.HandlePaged(mux, adminapi.RemoteLosses, m.losses)
	adminapi.Handle(mux, adminapi.RemoteStatus,
		func(ctx context.Context, _ adminapi.Filter, _ adminapi.None) (adminapi.RemoteStoreStatus, error) {
			return m.Status(ctx), nil
		})
	adminapi.Handle(mux, adminapi.TakeOverRemoteStore, asHandler(m.TakeOver))
	adminapi.Handle(mux, adminapi.LeaveRemoteStore, asHandler(m.Leave))
	adminapi.Handle(mux, adminapi.AcceptRemoteLoss, asHandler(m.AcceptLoss))
}

func asHandler[In any](command func(context.Context, In) error) adminapi.Handler[In, adminapi.None] {
	return func(ctx context.Context, _ adminapi.Filter, in In) (adminapi.None, error) {
		return adminapi.None{}, rejection(command(ctx, in))
	}
}

// summaries leaves out the topics that do not exist or are not tiered.
func (m *Manager) summaries(_ context.Context, _ adminapi.Filter, in adminapi.Topics) (
	map[string]*metadata.RemoteSummary, error) {
	image, all := m.image.Load(), map[string]*metadata.RemoteSummary{}
	for _, name := range in.Names {
		if t := image.Topic(name); t != nil && image.IsTiered(name) && all[name] == nil {
			all[name] = new(image.RemoteSummary(t))
		}
	}
	return all, nil
}

// Incidents returns one incident for all tasks that keep failing, because they mostly have one cause, and one for each
// topic with lost records.
func (m *Manager) Incidents() []incident.Incident {
	all := m.lossIncidents()
	failures := m.LastingFailures()
	if len(failures) == 0 {
		return all
	}
	slices.SortFunc(failures, func(a, b Failure) int { return strings.Compare(a.Task, b.Task) })
	var tasks []string
	for _, f := range failures {
		tasks = append(tasks, f.Task)
	}
	err := failures[0].Err
	if network, ok := errors.AsType[*net.OpError](err); ok {
		err = network // what the S3 client adds to it does not help
	}
	cause := config.HideURLSecrets(incident.Reason(err))
	return append(all, incident.Incident{Kind: incident.KindRemote, Broker: new(m.opts.NodeID),
		Headline: "Tiered storage fails",
		Detail:   cause + " (" + strings.Join(tasks, ", ") + ")",
		Advice: "run `barnabas remote status`, and `barnabas doctor` with this broker's server.properties on its machine; " +
			"the records of tiered topics stay on the disks, which can fill"})
}

// lossIncidents reports the lost records of the partitions that this broker leads.
// They come from the metadata, so the incident outlives a restart and moves with the leader.
func (m *Manager) lossIncidents() (all []incident.Incident) {
	image, offsets := m.image.Load(), map[string]int64{}
	for l := range image.RemoteLogs() {
		for _, lost := range l.Lost {
			if t := image.TopicByID(l.TopicID); t.Partition(l.Partition).Leader == m.opts.NodeID {
				offsets[t.Name] += lost.To - lost.From
			}
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(offsets)) {
		all = append(all, incident.Incident{Kind: incident.KindRemoteLoss, Key: topic, Broker: new(m.opts.NodeID),
			Names:    []acl.Resource{acl.Topic(topic)},
			Headline: "Tiered storage has lost records, and consumers stop before them",
			Detail: fmt.Sprintf("%d offsets of %s",
				offsets[topic], topic),
			Advice: "put the objects back, of which this broker's log names the first, or give the records up with " +
				suggest.Command("barnabas remote accept-loss %s", topic).String()})
	}
	return all
}
