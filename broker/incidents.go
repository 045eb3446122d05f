package broker

import (
	"github.com/barnabas-broker/barnabas/broker/incident"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Incidents returns a new [incident.Watch] for this broker. The caller runs it, and must stop it before closing the
// broker.
func (b *Broker) Incidents() *incident.Watch {
	return incident.New(incident.Sources{
		NodeID: b.NodeID, Store: b.Metadata, Dirs: b.logs.Dirs, Connections: b.Sockets.Pressure,
		Lines: b.opts.Loggers.Lines, Logger: b.opts.Loggers.Logger("incident", b.opts.Logger.Handler()),
		Certificates: func() (all []incident.Certificate) {
			for _, l := range b.listeners {
				for _, e := range l.security.Expiries() {
					if e.Role != "trusted" { // skip the trust store: it often contains old CA certificates that no client uses
						all = append(all, incident.Certificate{Listener: l.name, Subject: e.Subject, NotAfter: e.NotAfter})
					}
				}
			}
			return all
		},
		Positions: func() (all []incident.Position) {
			ends := map[protocol.TopicPartition]int64{}
			for _, o := range b.groups.CommittedOffsets() {
				if o.Subscribed {
					all = append(all, incident.Position{Group: o.Group, Topic: o.Topic, Partition: o.Partition, Committed: o.Offset})
					ends[protocol.TopicPartition{Topic: o.Topic, Partition: o.Partition}] = -1
				}
			}
			b.lagEnds.read(b, ends)
			for i, p := range all {
				all[i].End = ends[protocol.TopicPartition{Topic: p.Topic, Partition: p.Partition}]
			}
			return all
		},
	})
}
