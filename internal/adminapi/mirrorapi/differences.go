package mirrorapi

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Site is what one cluster holds of the topics and groups that a mirror selects. Logs and groups may be only a part.
type Site struct {
	// Topics is nil if they are not known.
	Topics map[string]SiteTopic
	// Deleted has the ids of the deleted topics that can come back.
	Deleted map[protocol.UUID]bool
	// Groups has committed offsets, by group.
	Groups map[string]map[protocol.TopicPartition]int64
}

// SiteTopic is a topic of a [Site].
type SiteTopic struct {
	ID protocol.UUID
	// Logs has the log start offset and the high watermark of the partitions for which they are known.
	Logs map[int32]metadata.OffsetRange
	// TakenOverAt has, for each partition, the offset from which the site has written its own records. It is nil unless
	// the site has taken the topic over from the other one.
	TakenOverAt []int64
	// Settings has effective values. The keys that both sites have are compared.
	Settings map[string]string
}

// DifferenceKind says in what two sites differ.
type DifferenceKind string

// The kinds of differences. "Here" is the cluster that has the mirror.
const (
	TopicOnlyAtSource DifferenceKind = "topic-only-at-source"
	TopicOnlyHere     DifferenceKind = "topic-only-here"
	OtherTopic        DifferenceKind = "other-topic" // the same name with another id
	OlderAtSource     DifferenceKind = "older-at-source"
	OlderHere         DifferenceKind = "older-here"
	NewerAtSource     DifferenceKind = "newer-at-source"
	NewerHere         DifferenceKind = "newer-here"
	OtherOffset       DifferenceKind = "other-offset" // of a group
	OtherSetting      DifferenceKind = "other-setting"
	DeletingSetting   DifferenceKind = "deleting-setting" // the value here deletes records that the source keeps
	DeletedHere       DifferenceKind = "deleted-here"     // only the source has the topic, and it can be undeleted here
	AbsentReplica     DifferenceKind = "absent-replica"   // a broker here may have missed the truncation of a failback
)

// Difference is one thing in which two sites differ.
type Difference struct {
	Kind  DifferenceKind `json:"kind"`
	Topic string         `json:"topic"`
	// SourceID is set for TopicOnlyAtSource.
	SourceID  protocol.UUID `json:"sourceId,omitzero"`
	Partition int32         `json:"partition"`
	// Offsets has the records that only one site has.
	Offsets metadata.OffsetRange `json:"offsets,omitzero"`

	// These are set for OtherOffset. AtSource is -1 if no offset of the source is known.
	Group    string `json:"group,omitempty"`
	Here     int64  `json:"here,omitempty"`
	AtSource int64  `json:"atSource,omitempty"`

	// These are set for OtherSetting and DeletingSetting. A value is empty if the topic does not set it.
	Setting       string `json:"setting,omitempty"`
	ValueHere     string `json:"valueHere,omitempty"`
	ValueAtSource string `json:"valueAtSource,omitempty"`

	// Broker is set for AbsentReplica.
	Broker int32 `json:"broker,omitempty"`

	// Remedy is set if the command is rejected because of the difference. It says how to remove the difference.
	Remedy string `json:"remedy,omitempty"`
}

// Name returns the group, the broker or the topic by which an operator accepts the difference.
func (d Difference) Name() string {
	switch d.Kind {
	case OtherOffset:
		return d.Group
	case AbsentReplica:
		return fmt.Sprint("broker:", d.Broker)
	}
	return d.Topic
}

// AcceptFlag returns the flag that accepts this difference. The flag takes a pattern, and a client chooses the name of a group. So there
// is no flag for a name that, as a pattern, would accept other differences too.
func (d Difference) AcceptFlag() string {
	if strings.ContainsAny(d.Name(), "*?[") || strings.HasPrefix(d.Name(), "!") {
		return "--accept with a pattern that matches only this name"
	}
	return suggest.Command("--accept %s", d.Name()).Bare()
}

// Text returns a sentence.
func (d Difference) Text() string {
	offsets := fmt.Sprintf("the offsets %d to %d of %s-%d", d.Offsets.From, d.Offsets.To-1, d.Topic, d.Partition)
	values := fmt.Sprintf("%s keeps %s=%s here, and the source has %s", d.Topic, d.Setting, d.ValueHere, cmp.Or(d.ValueAtSource, "no value"))
	switch d.Kind {
	case OtherSetting:
		return values
	case DeletingSetting:
		return values + ", so this cluster deletes records that the source keeps"
	case DeletedHere:
		return "the topic " + d.Topic + " is deleted here, and its records cannot be undeleted once it is copied"
	case AbsentReplica:
		return fmt.Sprintf("broker %d is down or cut off, and may still serve records of %s that a failback has given up", d.Broker, d.Topic)
	case TopicOnlyAtSource:
		return "only the source has the topic " + d.Topic
	case TopicOnlyHere:
		return "only this cluster has the topic " + d.Topic
	case OtherTopic:
		return "this cluster and the source have different topics with the name " + d.Topic
	case OlderAtSource:
		return "only the source has " + offsets + ", which this cluster has deleted"
	case OlderHere:
		return "only this cluster has " + offsets + ", which the source has deleted"
	case NewerAtSource:
		return "only the source has " + offsets
	case NewerHere:
		return "only this cluster has " + offsets
	}
	theirs := "no offset of the source is known"
	if d.AtSource >= 0 {
		theirs = fmt.Sprint("the source's is ", d.AtSource)
	}
	return fmt.Sprintf("the group %s has committed the offset %d of %s-%d here, and %s", d.Group, d.Here, d.Topic, d.Partition, theirs)
}

func (d Difference) key() string {
	return fmt.Sprintf("%s\x00%s\x00%s\x00%010d", d.Topic, d.Kind, d.Name()+d.Setting, d.Partition)
}

// inOrder sorts differences, and removes those that several brokers have reported.
func inOrder(all []Difference) (sorted []Difference) {
	byKey := map[string]Difference{}
	for _, d := range all {
		byKey[d.key()] = d
	}
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		sorted = append(sorted, byKey[key])
	}
	return sorted
}

// Compare returns all differences of two sites. Every switch and every failback begins with it.
//
// It knows neither the states of topics nor the lists of a mirror, so it also finds what these have left out. Each
// command decides which differences it removes itself, and which an operator has to accept.
func Compare(source, here Site) (all []Difference) {
	for name, theirs := range source.Topics {
		if _, ok := here.Topics[name]; !ok {
			all = append(all, Difference{Kind: TopicOnlyAtSource, Topic: name, SourceID: theirs.ID})
		}
		if here.Deleted[theirs.ID] {
			all = append(all, Difference{Kind: DeletedHere, Topic: name})
		}
	}
	for name, ours := range here.Topics {
		theirs, ok := source.Topics[name]
		switch {
		case !ok && source.Topics != nil:
			all = append(all, Difference{Kind: TopicOnlyHere, Topic: name})
		case ok && theirs.ID != ours.ID:
			all = append(all, Difference{Kind: OtherTopic, Topic: name})
			continue
		}
		all = append(all, compareLogs(name, theirs, ours)...)
		all = append(all, compareSettings(name, theirs.Settings, ours.Settings)...)
	}
	for group, offsets := range here.Groups {
		for tp, ours := range offsets {
			theirs, ok := source.Groups[group][tp]
			if !ok {
				theirs = -1
			}
			if theirs != ours {
				all = append(all, Difference{Kind: OtherOffset, Topic: tp.Topic, Partition: tp.Partition, Group: group, Here: ours, AtSource: theirs})
			}
		}
	}
	return inOrder(all)
}

// compareLogs compares both ends of each log. After one site has taken a topic over, equal offsets beyond that point hold
// different records. The records of a partition that was added later are all different.
func compareLogs(topic string, source, here SiteTopic) (all []Difference) {
	takenOverAt := here.TakenOverAt
	if takenOverAt == nil {
		takenOverAt = source.TakenOverAt
	}
	partitions := map[int32]metadata.OffsetRange{}
	maps.Copy(partitions, source.Logs)
	maps.Copy(partitions, here.Logs)
	for n := range partitions {
		add := func(kind DifferenceKind, from, to int64) {
			if from < to {
				all = append(all, Difference{Kind: kind, Topic: topic, Partition: n, Offsets: metadata.OffsetRange{From: from, To: to}})
			}
		}
		theirs, hasTheirs := source.Logs[n]
		ours, hasOurs := here.Logs[n]
		var commonEnd int64
		switch {
		case int(n) < len(takenOverAt):
			commonEnd = takenOverAt[n]
		case takenOverAt == nil && hasTheirs && hasOurs:
			commonEnd = min(theirs.To, ours.To)
		case takenOverAt == nil:
			continue
		}
		if hasTheirs && hasOurs {
			add(OlderAtSource, theirs.From, min(ours.From, theirs.To, commonEnd))
			add(OlderHere, ours.From, min(theirs.From, ours.To, commonEnd))
		}
		add(NewerAtSource, max(commonEnd, theirs.From), theirs.To)
		add(NewerHere, max(commonEnd, ours.From), ours.To)
	}
	return all
}
