package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/exposition"
	"github.com/barnabas-broker/barnabas/internal/node/balance"
	"github.com/barnabas-broker/barnabas/internal/node/cruisecontrol"
	"github.com/barnabas-broker/barnabas/internal/node/damage"
	"github.com/barnabas-broker/barnabas/internal/node/health"
	"github.com/barnabas-broker/barnabas/internal/node/latency"
	"github.com/barnabas-broker/barnabas/internal/node/positions"
	"github.com/barnabas-broker/barnabas/internal/node/stats"
	"github.com/barnabas-broker/barnabas/internal/node/traffic"
	"github.com/barnabas-broker/barnabas/internal/node/undelete"
	"github.com/barnabas-broker/barnabas/metadata"
)

// Service is a feature that runs beside the broker: tiered storage, undelete, mirrors, the balancer, the reports for Cruise
// Control, the watch for incidents, or the console's statistics. The broker knows none of them. Any goroutine may call Incidents and
// WriteMetrics once the broker serves, also before Run and after it.
type Service interface {
	// Run does the background work until ctx ends, and returns when none is left. The broker serves all that time.
	Run(ctx context.Context)
	// Register adds the handlers of the service's methods. It is called once, before the broker starts.
	Register(*adminapi.Mux)
	// Incidents returns what is wrong now. It does no I/O. The watch logs and lists them.
	Incidents() []incident.Incident
	// WriteMetrics writes the service's metrics. byTopic adds those of each topic.
	WriteMetrics(w *exposition.Writer, byTopic bool)
}

// openServices builds the services of a broker that is open and has not started. Tiered storage is open already, because it
// must follow the metadata before the broker does.
func (n *Node) openServices() {
	b, parts := n.broker, n.broker.Parts()
	n.watch = n.newWatch()
	n.store.Subscribe(n.watch.Apply)
	n.recorder = stats.New(stats.Options{
		Version:          n.opts.Version,
		Interval:         n.opts.Config.Broker().ConsoleHistoryInterval,
		Logs:             n.logs,
		Logger:           b.Logger,
		Image:            b.Image,
		Config:           b.Config,
		Authorizer:       b.Access,
		HasClusterSecret: b.UsesClusterSecret,
		TrafficByTopic:   b.Replicas.TrafficByTopic,
		Lags:             n.broker.EachLag,
		IsLoadingGroups:  func() bool { return b.Parts().Groups.Stats().PartitionsLoading > 0 },
		Readers:          n.readersOf,
		Listeners:        n.listenerStates,
		Tenants:          b.Tenants,
		Produces:         b.ProduceTotals,
	})
	b.OnDenial = n.recorder.RecordDenial

	balancer := &balance.Balancer{Config: b.Config, Address: n.interBrokerAddress(), Network: n.opts.Env.Network,
		InCharge: n.hasLowestLiveID, IsGrowing: n.isGrowing, Logger: n.namedLogger("balance")}
	reporter := &cruisecontrol.Reporter{NodeID: b.NodeID, Config: b.Config, Image: b.Image, Replicas: b.Replicas, Load: b.Load,
		Address: n.interBrokerAddress(), Network: n.opts.Env.Network, Logger: n.namedLogger("cruisecontrol")}

	deletions := &undelete.Service{NodeID: b.NodeID, Store: n.store, Logs: n.logs, Tiering: n.tiering, Peers: parts.Peers,
		Config: b.Config, Clients: b.Clients, Creators: &b.Creators, Groups: parts.Groups, Shares: parts.Shares,
		Positions:   positions.Coordinators{Groups: parts.Groups, Shares: parts.Shares.Coordinator(), Image: b.Metadata.Image, Logger: b.Logger},
		TopicConfig: tieringCluster{n: n}.TopicConfig, ProtectedTopics: b.Config().Broker().Authorization.ProtectedTopics,
		InCharge: n.hasLowestLiveID, Now: time.Now, Logger: n.namedLogger("undelete")}

	latencies := latency.New(latency.Sources{Requests: b.RequestTotals, Followers: b.Replicas.FollowerDelays, Disks: n.logs.ProbeTimes,
		Paused: n.pausedPercent})

	n.traffic = traffic.Open(traffic.Options{Clients: b.Clients, Image: b.Image, Partitions: b.Replicas.All,
		FS: n.opts.Env.FS, Dir: n.logs.Dirs()[0].Path, NoSync: n.opts.NoSync, Logger: b.Logger})

	repairs := &damage.Service{NodeID: b.NodeID, Logs: n.logs, Replicas: b.Replicas, Now: n.opts.Clock.Now, Logger: n.namedLogger("incident")}

	n.services = slices.Concat([]Service{n.tiering, deletions, repairs}, n.opts.extensions().Services(n.host()),
		[]Service{latencies, balancer, reporter, n.watch, n.recorder, n.traffic})
	if n.former != nil {
		n.services = append(n.services, n.former)
	}
	for _, s := range n.services {
		s.Register(b.Methods())
	}
	n.registerMethods(b.Methods())
}

// startServices runs the services of a broker that serves, and creates its initial entries. The returned function stops that
// work and waits for it.
func (n *Node) startServices() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	for _, s := range n.services {
		if s != Service(n.watch) || !n.opts.ManualChecks {
			running.Go(func() { s.Run(ctx) })
		}
	}
	running.Go(func() { n.growTopics(ctx) })
	running.Go(func() { n.storeHolds(ctx) })
	running.Go(func() { n.initial.createInBackground(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

// Watch returns the watch for incidents.
func (n *Node) Watch() *health.Watch { return n.watch }

// Problems returns the lines for /readyz; see [health.Watch.Problems].
func (n *Node) Problems() []string { return n.watch.Problems() }

// WriteMetrics writes the metrics of the broker and of the services. byTopic adds those of each topic and partition.
func (n *Node) WriteMetrics(w *exposition.Writer, byTopic bool) {
	n.broker.WriteMetrics(w, byTopic)
	for _, s := range n.services {
		s.WriteMetrics(w, byTopic)
	}
}

func (n *Node) serviceIncidents() (all []incident.Incident) {
	all = append(n.checkHeldSettings(), n.checkHeldTopics()...)
	for _, s := range n.services {
		all = append(all, s.Incidents()...)
	}
	return all
}

// interBrokerAddress returns the host and port at which other brokers reach this one.
func (n *Node) interBrokerAddress() string {
	for _, l := range n.broker.Listeners() {
		if l.InterBroker {
			return l.Advertised
		}
	}
	return ""
}

// hasLowestLiveID reports whether no unfenced broker has a lower id than this one.
func (n *Node) hasLowestLiveID() bool {
	return !slices.ContainsFunc(n.store.Image().Brokers(), func(other *metadata.Broker) bool { return !other.Fenced && other.ID < n.NodeID() })
}
