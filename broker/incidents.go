package broker

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/drift"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/tenants"
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node/health"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Incidents returns the [health.Watch] of this broker. The caller runs it, and must stop it before closing the broker.
func (b *Broker) Incidents() *health.Watch { return b.incidents }

// Problems returns the headlines of the open incidents, for /readyz. Its readers have not shown any right on topics, groups or
// settings.
func (b *Broker) Problems() (headlines []string) {
	for _, i := range b.incidents.Open() {
		headlines = append(headlines, i.Headline())
	}
	return headlines
}

// refreshPatience is how long a request for the open incidents waits for the settings of other brokers.
const refreshPatience = 2 * time.Second

// pseudoConfigEntries returns the entries of DescribeConfigs that are not settings, if the request asks for them by name: the open
// incidents, the stored bytes of tenants, the facts of the security report, and for other nodes the settings that are
// otherwise hidden. The caller has checked DescribeConfigs on the cluster.
func (b *Broker) pseudoConfigEntries(r *network.Request, names []string) (entries []config.Entry) {
	if slices.Contains(names, drift.HiddenName) && b.IsBetweenNodes(r.Session, protocol.KeyEnvelope) { // has ClusterAction
		entries = drift.Hidden(b.Config())
	}
	if slices.Contains(names, tenants.StoredBytesName) {
		entries = append(entries, b.tenants.Entries()...)
	}
	if slices.Contains(names, metadata.MirrorStatusName) {
		entries = append(entries, b.mirrorStatusEntries(r)...)
	}
	if slices.Contains(names, facts.Name) {
		entries = append(entries, b.securityFactsEntries(r)...)
	}
	if !slices.Contains(names, incident.ListName) {
		return entries
	}
	if slices.Contains(names, incident.RecheckName) {
		b.opts.NextStart.Recheck(r.Context()) // fails only if the answer has no reader
	}
	ctx, cancel := context.WithTimeout(r.Context(), refreshPatience)
	defer cancel()
	b.drift.Refresh(ctx)
	isHidden := func(name acl.Resource) bool { return !b.Decide(r, acl.DescribeConfigs, name).Allowed }
	for _, i := range append(b.incidents.Open(), b.incidents.Notices()...) {
		if !slices.ContainsFunc(i.Names, isHidden) {
			entries = append(entries, incidentConfigEntries(i)...)
		}
	}
	return entries
}

func incidentConfigEntries(i incident.Incident) []config.Entry {
	value, _ := json.Marshal(i) // no field can fail
	return protocol.DocumentEntries(incident.ListName, string(value))
}

func (b *Broker) newHealthWatch() *health.Watch {
	return health.New(health.Sources{
		NodeID: b.NodeID, Store: b.Metadata, Dirs: b.logs.Dirs, Connections: b.Sockets.Pressure, Settings: b.drift.Report,
		Lines: b.opts.Loggers.Lines, Logger: b.opts.Loggers.Logger("incident", b.opts.Logger.Handler()),
		OpenTransactions: b.transactions.OpenTransactions, FindHanging: b.transactions.FindHanging, RemoteFailures: b.opts.RemoteFailures,
		Mirrors: b.mirrorIncidents, SavedTails: b.logs.SavedTails, Budget: b.budgetUsage, NextStart: b.opts.NextStart,
		OfflineReplicas: func() (offline int) {
			for p := range b.Replicas.All() {
				if p.Role() != nil && p.Err() != nil {
					offline++
				}
			}
			return offline
		},
		Certificates: func() (all []health.Certificate) {
			for _, l := range b.allListeners() {
				for _, e := range l.Expiries {
					if e.Role != "trusted" { // skip the trust store: it often contains old CA certificates that no client uses
						all = append(all, health.Certificate{Listener: l.Name, Subject: e.Subject, NotAfter: e.NotAfter})
					}
				}
			}
			return all
		},
		Positions: func() (all []health.Position) {
			ends := map[protocol.TopicPartition]int64{}
			for _, o := range b.groups.CommittedOffsets() {
				if o.Subscribed {
					all = append(all, health.Position{Group: o.Group, Topic: o.Topic, Partition: o.Partition, Committed: o.Offset})
					ends[protocol.TopicPartition{Topic: o.Topic, Partition: o.Partition}] = -1
				}
			}
			b.lagEnds.fillHighWatermarks(b, ends)
			for i, p := range all {
				all[i].End = ends[protocol.TopicPartition{Topic: p.Topic, Partition: p.Partition}]
			}
			return all
		},
	})
}
