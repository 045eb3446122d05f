package node

import (
	"maps"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/broker"
	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/internal/adminapi/statsapi"
	"github.com/barnabas-broker/barnabas/internal/node/health"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

// This file has what the watch for incidents and the console's recorder read from the broker.

func (n *Node) newWatch() *health.Watch {
	parts := n.broker.Parts()
	return health.New(health.Sources{
		NodeID:           n.NodeID(),
		Store:            n.store,
		Dirs:             n.logs.Dirs,
		SavedTails:       n.logs.SavedTails,
		Stall:            n.overdueWrite,
		IsWithdrawn:      n.broker.IsWithdrawn.Load,
		LosesMuchTime:    n.losesMuchTime,
		Connections:      n.broker.Sockets.Pressure,
		Clients:          n.broker.Clients,
		MinISR:           n.minISR,
		InternalFactors:  n.internalFactors,
		Settings:         parts.Drift.Report,
		RefreshSettings:  parts.Drift.Refresh,
		OpenTransactions: parts.OpenTransactions,
		FindHanging:      parts.FindHanging,
		Memory:           n.memory,
		Budget:           parts.Budget,
		Producers:        parts.Logs.ProducerUsage,
		DirectoryOutages: parts.Security.DirectoryOutages,
		IssuerOutages:    n.issuerOutages,
		ClosedListeners:  parts.Security.ClosedListeners,
		OpenController:   n.openControllerListenerName,
		OfflineReplicas:  n.countOfflineReplicas,
		SoleCopies:       n.listSoleCopies,
		Config:           n.broker.Config,
		Certificates:     n.ownCertificates,
		Positions:        n.groupPositions,
		GivenUp:          parts.Shares.RecentlyGivenUp,
		OversizedGroups:  parts.Groups.OversizedGroups,
		DeadLetters:      parts.Shares.StalledDeadLetters,
		UnstableMembers:  parts.Groups.UnstableMembers,
		TopicSettings:    n.topicSettings,
		ShareBackoff:     func(groupID string) time.Duration { return n.broker.GroupSettings(groupID).ShareRetryBackoff },
		Services:         n.serviceIncidents,
		FailingLogins:    n.failingLogins,
		ZooKeeper:        n.zooKeeperHealth,
		NextStart:        n.nextStart,
		NextCutOff:       n.nextCutOff,
		Logger:           n.namedLogger("incident"),
	})
}

// issuerOutages covers the controller listener too, which has a security manager of its own.
func (n *Node) issuerOutages() map[string]error {
	outages := map[string]error{}
	if n.cluster != nil && n.cluster.security != nil {
		maps.Copy(outages, n.cluster.security.IssuerOutages())
	}
	if n.broker != nil {
		maps.Copy(outages, n.broker.Parts().Security.IssuerOutages())
	}
	return outages
}

func (n *Node) minISR(topic string) int {
	return n.broker.Config().TopicMinInsyncReplicas(n.store.Image().Config(metadata.TopicResource, topic))
}

func (n *Node) topicSettings(topic string) *log.Config {
	return n.broker.Config().Topic(n.store.Image().Config(metadata.TopicResource, topic))
}

func (n *Node) internalFactors() map[string]int16 {
	c := n.broker.Config().Broker()
	return map[string]int16{
		metadata.OffsetsTopic:          c.Group.OffsetsTopicReplicationFactor,
		metadata.TransactionStateTopic: c.Transaction.StateLogReplicationFactor,
		metadata.ShareStateTopic:       c.ShareState.ReplicationFactor,
	}
}

func (n *Node) listSoleCopies() (names []string) {
	for p := range n.broker.Replicas.All() {
		if p.HasSoleCopy() {
			names = append(names, p.String())
		}
	}
	return names
}

func (n *Node) countOfflineReplicas() (offline int) {
	for p := range n.broker.Replicas.All() {
		if p.Role() != nil && p.Err() != nil {
			offline++
		}
	}
	return offline
}

// allListeners returns the listeners for Kafka's clients and for HTTP.
func (n *Node) allListeners() []broker.OpenListener {
	all := n.broker.OpenListeners()
	for _, s := range n.http.Servers() {
		all = append(all, broker.OpenListener{Name: s.Name(), Connections: s.Open(), Expiries: s.Security().Expiries()})
	}
	return all
}

// ownCertificates leaves out the trust stores, which often contain old CA certificates that no client uses.
func (n *Node) ownCertificates() (all []health.Certificate) {
	for _, l := range n.allListeners() {
		for _, e := range l.Expiries {
			if e.Role != "trusted" {
				all = append(all, health.Certificate{Listener: l.Name, Subject: e.Subject, NotAfter: e.NotAfter})
			}
		}
	}
	return all
}

// groupPositions implements [health.Sources].Positions.
func (n *Node) groupPositions(yield func(health.Position) bool) {
	for l := range n.broker.ObserveGroups() {
		p := health.Position{ReaderKey: l.Key(), Offset: l.Offset, Lag: l.Records, Backlog: l.Backlog, Reader: l.Reader, IsShared: l.IsShared,
			HasBegun: l.HasBegun, BeganAt: l.BeganAt}
		p.IsSubscribed = l.Subscribed || p.Reader.Members > 0
		if l.IsShared && l.Records > 0 {
			p.Reader.PollInterval = n.broker.GroupSettings(l.Group).ShareRecordLockDuration
		}
		isActive := p.IsSubscribed || !l.IsMirrored // the commits of a mirror do not make a group active
		if isActive && !yield(p) {
			return
		}
	}
}

// readersOf implements [stats.Options].Readers.
func (n *Node) readersOf(topic string) (groups []string) {
	for o := range n.broker.Parts().Groups.CommittedOffsets() {
		isListed := len(groups) > 0 && groups[len(groups)-1] == o.Group
		if o.Topic == topic && !isListed {
			groups = append(groups, o.Group)
		}
	}
	live := n.broker.Image().Topic(topic)
	for id, partitions := range n.broker.Parts().Groups.AllSharedPartitions() {
		if slices.ContainsFunc(partitions, func(p group.SharedPartition) bool { return live != nil && p.TopicID == live.ID }) {
			groups = append(groups, id)
		}
	}
	return groups
}

// listenerStates implements [stats.Options].Listeners.
func (n *Node) listenerStates() (all []statsapi.Listener) {
	for _, open := range n.allListeners() {
		l := statsapi.Listener{Name: open.Name, Connections: open.Connections}
		for _, e := range open.Expiries {
			l.Certificates = append(l.Certificates, statsapi.Certificate{Role: e.Role, Subject: e.Subject, NotAfter: e.NotAfter})
		}
		all = append(all, l)
	}
	return all
}

// failingLogins implements health.Sources.FailingLogins. ZooKeeper and mirrors have incidents of their own.
func (n *Node) failingLogins(now time.Time) (failing []interbroker.LoginFailure) {
	if n.cluster != nil {
		failing = n.cluster.network.FailingLogins(now)
	}
	if n.apache != nil {
		failing = append(failing, n.apache.dialer.FailingLogins(now)...)
	}
	if n.broker != nil {
		failing = append(failing, n.broker.InterBroker().FailingLogins(now)...)
	}
	return failing
}
