package log

import (
	"cmp"
	"errors"
	"strings"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Two facts about a log do not follow from its batches, so the recovery point checkpoint has a second copy of each. A start uses that copy
// if the fact's own file is missing, empty, corrupt or unreadable.
//
//   - The topic id. The journal finds a log by it, and it tells the log from that of a deleted topic with the same name.
//   - A log start offset that DeleteRecords has raised. Without it, deleted records would be served again.

const (
	// topicIDPrefix, an id, a colon and a topic name make the name of an entry. It says that each log of this topic that the checkpoint lists
	// has this id.
	topicIDPrefix = checkpoint.OwnPrefix + "topic-id:"
	// logStartPrefix and a topic name make the name of the entry for a log start offset. It can be lower than the log's, but never higher.
	logStartPrefix = checkpoint.OwnPrefix + "log-start:"
)

// topicIDsByName collects the ids for a checkpoint. An id is zero if a log of the topic has none, or if two have different ones.
type topicIDsByName map[string]protocol.UUID

func (ids topicIDsByName) add(topic string, id protocol.UUID) {
	if other, isKnown := ids[topic]; isKnown && other != id {
		id = protocol.UUID{}
	}
	ids[topic] = id
}

func (b *brokenLog) topicID() protocol.UUID {
	if b.log == nil {
		return protocol.UUID{}
	}
	return b.log.ProbableTopicID()
}

func (ids topicIDsByName) appendEntries(entries []checkpoint.PartitionOffset) []checkpoint.PartitionOffset {
	for topic, id := range ids {
		if !id.IsZero() {
			entries = append(entries, checkpoint.PartitionOffset{Partition: protocol.TopicPartition{Topic: topicIDPrefix + id.String() + ":" + topic}})
		}
	}
	return entries
}

// parseSecondCopies finds the topic ids and the log start offsets among our entries of a checkpoint.
func parseSecondCopies(own map[protocol.TopicPartition]int64) (topicIDsByName, map[protocol.TopicPartition]int64) {
	ids, logStarts := topicIDsByName{}, map[protocol.TopicPartition]int64{}
	for tp, offset := range own {
		if rest, ok := strings.CutPrefix(tp.Topic, topicIDPrefix); ok {
			id, topic, _ := strings.Cut(rest, ":")
			ids[topic], _ = protocol.ParseUUID(id) // zero stands for an unknown id
		} else if topic, ok := strings.CutPrefix(tp.Topic, logStartPrefix); ok {
			logStarts[protocol.TopicPartition{Topic: topic, Partition: tp.Partition}] = offset
		}
	}
	return ids, logStarts
}

func (l *Log) appendLogStartEntry(entries []checkpoint.PartitionOffset) []checkpoint.PartitionOffset {
	if start, isNeeded := logStartOf(l); isNeeded {
		return append(entries, checkpoint.PartitionOffset{Partition: withPrefix(logStartPrefix, l.partition), Offset: start})
	}
	return entries
}

// loadTopicID reads partition.metadata. listed is the id that the checkpoint has for the log, or zero.
//
// The listed id does not become the log's id. An operator may have removed the file, so that the log takes the id that the controller
// has now, as on Apache Kafka.
func (l *Log) loadTopicID(listed protocol.UUID) error {
	id, err := checkpoint.ReadPartitionMetadata(l.fs(), l.Dir())
	switch {
	case err == nil:
		l.storeTopicID(id)
	case isNotExist(err) && listed.IsZero(): // the log is from before topic ids, or was copied here by hand
	case isNotExist(err), errors.Is(err, checkpoint.ErrPartitionMetadata), vfs.IsUnreadable(err):
		l.lostTopicID = &listed
	default:
		return err
	}
	return nil
}

// ProbableTopicID is the log's topic id or, if partition.metadata is lost, the id that the checkpoint has for the log.
func (l *Log) ProbableTopicID() protocol.UUID {
	if l.lostTopicID == nil {
		return l.TopicID()
	}
	return cmp.Or(l.TopicID(), *l.lostTopicID)
}

// MayBeOfAnotherTopic is for a log without a topic id. It reports whether the log has lost its partition.metadata, and nothing shows that
// the file had the given id. The records may then belong to a deleted topic of the same name.
func (l *Log) MayBeOfAnotherTopic(id protocol.UUID) bool {
	return l.lostTopicID != nil && l.ProbableTopicID() != id
}
