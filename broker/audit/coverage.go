package audit

import (
	"strconv"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
)

// The outcomes of the kind [Coverage]. From these entries a search learns which nodes, topics and periods the logs lack.
const (
	Founded  Outcome = "founded"  // the node has started for the first time, so there is nothing before this entry
	Started  Outcome = "started"  // the node has started again, so its earlier connections are closed
	Upgraded Outcome = "upgraded" // like Started, but the run before has not recorded spans
	Missing  Outcome = "missing"  // the events from Since to Time are not in the log; Reason says why
	Rotated  Outcome = "rotated"  // a file without a chain continues the one whose last entry has the time Since
	Observed Outcome = "observed" // the node has seen the Changes in the metadata
)

// The states of a topic. In an entry with the outcome Observed, Change.What has the old state, StateSeparator and the new state.
const (
	TopicAbsent    = "absent"
	TopicUnaudited = "unaudited"
	TopicAudited   = "audited"
	StateSeparator = " -> "
)

// BrokerLeft is Change.What for a broker that has stopped or has been removed. Its log may never be seen again, so the other brokers
// record that there was one.
const BrokerLeft = "left"

// RemovedMember is the beginning of Change.Resource for a node, or an earlier disk of a node, that the quorum's leader has removed from
// Raft. The node's id follows. The metadata does not list dedicated controllers, so only this shows that there was one.
const RemovedMember = "Member:"

// EarlierRuns is what a node knows at its start about the time before.
type EarlierRuns struct {
	AreNone        bool
	AreUnknown     bool      // they were runs of an earlier version or of Apache Kafka, or have left no notes
	UnauditedSince time.Time // since when the node has run without an audit log; zero if the last run had one
}

// RecordStart writes the first entries of a run.
func (l *Log) RecordStart(earlier EarlierRuns) {
	outcome := Started
	switch {
	case earlier.AreNone:
		outcome = Founded
	case earlier.AreUnknown:
		outcome = Upgraded
	case !earlier.UnauditedSince.IsZero():
		l.RecordAsync(Event{Kind: Coverage, Outcome: Missing, Since: earlier.UnauditedSince, Reason: reasonUnaudited})
	}
	l.RecordAsync(Event{Kind: Coverage, Outcome: outcome})
}

func (l *Log) lossLocked() Event {
	return Event{Time: l.opts.Now(), Node: l.opts.Node, Kind: Coverage, Outcome: Missing, Since: l.lostSince, Reason: "entries could not be written"}
}

// TopicState returns the state of a topic in an image.
func TopicState(image *metadata.Image, name string) string {
	switch {
	case image.Topic(name) == nil:
		return TopicAbsent
	case metadata.IsTrue(image.Config(metadata.TopicResource, name)[metadata.AuditAccessKey]):
		return TopicAudited
	}
	return TopicUnaudited
}

// CoverageChanges returns the changes for an entry with the outcome Observed.
func CoverageChanges(d *metadata.Delta) (changes []Change) {
	seen := map[string]bool{}
	addTopic := func(name string) {
		if before, after := TopicState(d.Before, name), TopicState(d.After, name); before != after && !seen[name] {
			seen[name] = true
			changes = append(changes, Change{Resource: "Topic:" + name, What: before + StateSeparator + after})
		}
	}
	for _, t := range d.TopicsCreated {
		addTopic(t.Name)
	}
	for _, t := range d.TopicsDeleted {
		addTopic(t.Name)
	}
	for _, r := range d.Configs {
		if r.Type == metadata.TopicResource {
			addTopic(r.Name)
		}
	}
	for _, id := range d.Brokers {
		isRemoved := d.Before.Broker(id) != nil && d.After.Broker(id) == nil
		if isRemoved || (d.Before.IsAlive(id) && !d.After.IsAlive(id)) {
			changes = append(changes, Change{Resource: "Broker:" + strconv.Itoa(int(id)), What: BrokerLeft})
		}
	}
	return changes
}
