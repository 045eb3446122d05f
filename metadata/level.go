package metadata

import (
	"fmt"

	"github.com/barnabas-broker/barnabas/protocol"
)

// LevelFeature is the feature (KIP-584) that has the cluster's [Level]. The embedded store always finalizes it. On
// ZooKeeper, finalizing it closes the cluster to Apache Kafka. It is never sent to Apache Kafka's controllers.
const LevelFeature = "barnabas.metadata.version"

// IsZooKeeperFeature reports whether a closed cluster on ZooKeeper can finalize a feature. None of these features adds
// metadata that has no znode, as eligible leader replicas would.
func IsZooKeeperFeature(name string) bool {
	switch name {
	case LevelFeature, "group.version", "share.version", "streams.version":
		return true
	}
	return false
}

// Level numbers the formats that are Barnabas's own: metadata records, calls between nodes, objects in the object store,
// and what brokers add to logs and to Kafka's requests. A program reads all formats up to its [NewestLevel], and writes
// none above the cluster's level. So nodes of two releases work together, and replace each other in both directions, until
// the operator raises the level. It is never lowered. CONTRIBUTING.md has the steps for a new format.
type Level int16

// FirstLevel has the formats of Barnabas 0.1.0.
const FirstLevel Level = 1

// NewestLevel is the highest level that this program can read.
const NewestLevel Level = 1

// Level returns the cluster's level. A cluster that has not finalized [LevelFeature] has [FirstLevel].
func (m *Image) Level() Level { return max(FirstLevel, Level(m.Feature(LevelFeature))) }

// HasReplicaStreams reports whether the brokers of the cluster may replicate by streams, which are a format of [FirstLevel]. A
// cluster that has finalized no level can have brokers of Apache Kafka, and replicates by Fetch alone.
func (m *Image) HasReplicaStreams() bool { return Level(m.Feature(LevelFeature)) >= FirstLevel }

// RequireLevel returns UNSUPPORTED_VERSION if the cluster's level is below needed. subject begins the message, such as
// "A mirror with filters". Once it has returned nil, it does so for all later images.
func (m *Image) RequireLevel(needed Level, subject string) error {
	if needed <= m.Level() {
		return nil
	}
	return protocol.Errorf(protocol.ErrUnsupportedVersion, "%s needs %s %d, and the cluster has %d. "+
		"Upgrade all nodes, and then run `barnabas cluster features --latest`.", subject, LevelFeature, needed, m.Level())
}

// NewestLevel returns the highest level that this node can read. No successor of the image has a higher one.
func (m *Image) NewestLevel() Level { return m.newestLevel }

// WithNewestLevel returns the same image for a node that can read the levels up to newest. With it, a test runs nodes of two
// releases in one process.
func (m *Image) WithNewestLevel(newest Level) *Image {
	next := *m
	next.newestLevel = newest
	return &next
}

// NodeLevel is what a node has said about the levels that it can read.
type NodeLevel struct {
	Node     int32
	Newest   Level
	IsSilent bool // the node has not responded
}

// LevelRecord returns the record that gives a cluster a level.
func LevelRecord(level Level) Record { return &FeatureRecord{Name: LevelFeature, Level: int16(level)} }

// IsLevelRecord reports whether r is a [LevelRecord].
func IsLevelRecord(r Record) bool {
	feature, ok := r.(*FeatureRecord)
	return ok && feature.Name == LevelFeature
}

// UnreadableLevelError says that a node cannot read the formats of its cluster.
type UnreadableLevelError struct {
	Cluster Level
	Newest  Level // of the node
}

// Error implements error.
func (e *UnreadableLevelError) Error() string {
	return fmt.Sprintf("the cluster has %s %d, and this version of Barnabas can read the levels up to %d: "+
		"install the version that the other nodes have, or a newer one", LevelFeature, e.Cluster, e.Newest)
}

// checkLevel returns an error if a record is above the level of the draft, or sets a level that is lower or that this node
// cannot read.
//
// Invariant: no image holds anything above its level, and therefore no snapshot and no checkpoint does.
func (d *Draft) checkLevel(r Record) error {
	current := d.next.Level()
	if kind := &recordKinds[r.recordType()]; kind.level > current {
		return d.next.RequireLevel(kind.level, "The metadata record "+kind.name)
	}
	if !IsLevelRecord(r) {
		return nil
	}
	switch level := Level(r.(*FeatureRecord).Level); {
	case level > d.next.newestLevel:
		return &UnreadableLevelError{Cluster: level, Newest: d.next.newestLevel}
	case level < current:
		return fmt.Errorf("%w: %s %d after %d", ErrRecordDoesNotFit, LevelFeature, level, current)
	}
	return nil
}
