package broker

import (
	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/node/stats"
	"github.com/barnabas-broker/barnabas/protocol"
)

func (b *Broker) newStatsRecorder() *stats.Recorder {
	return stats.New(stats.Options{Context: b.Context, Version: b.opts.Version, Interval: b.opts.Config.Broker().ConsoleHistoryInterval,
		Logs: b.logs, Lags: b.eachLag, Readers: b.readersOf, Listeners: b.listenerStates})
}

// eachLag implements [stats.Options].Lags. It calls the function each for every committed offset, with the group's lag on
// that partition, or with -1 if the high watermark is unknown.
func (b *Broker) eachLag(each func(group string, partition protocol.TopicPartition, lag int64)) {
	offsets, ends := b.committedOffsetsAndWatermarks()
	for i := range offsets {
		o := &offsets[i]
		tp, lag := protocol.TopicPartition{Topic: o.Topic, Partition: o.Partition}, int64(-1)
		if end := ends[tp]; end >= 0 {
			lag = max(0, end-o.Offset)
		}
		each(o.Group, tp, lag)
	}
}

// readersOf implements [stats.Options].Readers.
func (b *Broker) readersOf(topic string) (groups []string) {
	for _, o := range b.groups.CommittedOffsets() {
		if o.Topic == topic {
			groups = append(groups, o.Group)
		}
	}
	return groups
}

// OpenListener is the state of a listener of any protocol.
type OpenListener struct {
	Name        string
	Connections int
	Expiries    []tlsconf.Expiry // of its certificates
}

// allListeners returns the listeners for Kafka's clients, and those of Options.OtherListeners.
func (b *Broker) allListeners() (all []OpenListener) {
	for _, l := range b.listeners {
		all = append(all, OpenListener{Name: l.name, Connections: l.Open(), Expiries: l.security.Expiries()})
	}
	if b.opts.OtherListeners != nil {
		all = append(all, b.opts.OtherListeners()...)
	}
	return all
}

// listenerStates implements [stats.Options].Listeners.
func (b *Broker) listenerStates() (all []stats.Listener) {
	for _, open := range b.allListeners() {
		l := stats.Listener{Name: open.Name, Connections: open.Connections}
		for _, e := range open.Expiries {
			l.Certificates = append(l.Certificates, stats.Certificate{Role: e.Role, Subject: e.Subject, NotAfter: e.NotAfter})
		}
		all = append(all, l)
	}
	return all
}
