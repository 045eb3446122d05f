package replay

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Source is the place that a record comes from.
type Source struct {
	Topic          string // "" if unknown
	Partition      int32  // AnyPartition if unknown
	PartitionCount int32  // of Topic, when the record was read; 0 if unknown
	HasNewKey      bool   // the key is no longer the one for which the partition was chosen
}

// Target is the topic that records are written to.
type Target struct {
	Topic          string
	PartitionCount int32
	Choice         Partitioner // what the user has chosen for these records; "" if nothing
	Default        Partitioner // of the client's properties, for records that have no partition to keep; "" if none
	Origins        []string    // other topics whose dead letters the user has allowed into Topic
	// CountOf returns the number of partitions of another topic, or 0 if that is unknown.
	CountOf func(topic string) int32
}

// ErrNeedsChoice means that only the user can say where a record belongs.
var ErrNeedsChoice = errors.New("choose a partitioner")

// ErrForeignLetter means that only the user can allow a dead letter into the target, by naming its origin.
var ErrForeignLetter = errors.New("the record is a dead letter")

// originOf returns the place at which a record of the topic in has failed. A record that is written to the topic that it was
// read from is not replayed, so it does not count as a dead letter.
func (t *Target) originOf(r *kgo.Record, in string) (origin Source, isDeadLetter bool) {
	if in == t.Topic || len(r.Headers) == 0 {
		return Source{}, false
	}
	return Origin(r, in, append([]string{t.Topic}, t.Origins...)...)
}

// CheckOrigin rejects a dead letter that has failed in another topic than the target, unless that topic is in t.Origins.
//
// Kafka Connect, Kafka Streams and share groups write the dead letters of all their input topics to one topic. Without this
// check, a repair of orders would also write payments to the topic of the orders.
func (t *Target) CheckOrigin(r *kgo.Record, in string) error {
	origin, _ := t.originOf(r, in)
	if origin.Topic == "" || origin.Topic == t.Topic || slices.Contains(t.Origins, origin.Topic) {
		return nil
	}
	return fmt.Errorf("%w of %.250q, not of %s", ErrForeignLetter, origin.Topic, t.Topic)
}

// Place returns the partition in which a record belongs, or AnyPartition if its key decides. The record must have passed
// [Target.CheckOrigin].
//
// A record stays in its partition, which for a dead letter is the one that it has failed in. The number of a partition
// means the same only for the same key, and in a topic with as many partitions.
func (t *Target) Place(r *kgo.Record, from Source) (int32, error) {
	hasNewKey := from.HasNewKey
	origin, isDeadLetter := t.originOf(r, from.Topic)
	if isDeadLetter {
		if origin.Topic != "" && r.Key == nil && r.Value == nil {
			return 0, errors.New("the dead letter has no copy of its record: its headers say where the original is")
		}
		from = origin
	}
	if t.Choice != "" && t.Choice != Keep {
		return AnyPartition, nil
	}

	// If the key has changed, or a dead letter names no partition, the partitioner of the topic's producers decides. Clients
	// have different ones. With a wrong guess the key would be in two partitions, and a compacted topic would keep its stale
	// value forever.
	var whyUnknown string
	switch {
	case r.Key == nil || t.PartitionCount == 1:
	case hasNewKey && (t.Choice != Keep || from.Partition == AnyPartition):
		whyUnknown = "the key has changed, so it may belong in another partition"
	case isDeadLetter && from.Partition == AnyPartition:
		whyUnknown = "the dead letter names no partition, so its key has to decide"
	}
	if whyUnknown != "" && (t.Default == "" || t.Default == Keep) {
		return 0, fmt.Errorf("%s: %w", whyUnknown, ErrNeedsChoice)
	}
	if whyUnknown != "" || from.Partition == AnyPartition {
		return AnyPartition, nil
	}
	if from.PartitionCount == 0 && from.Topic != "" && from.Topic != t.Topic {
		from.PartitionCount = t.CountOf(from.Topic)
	}
	isOtherCount := from.PartitionCount != 0 && from.PartitionCount != t.PartitionCount
	switch {
	case isOtherCount && t.Choice != Keep:
		return 0, fmt.Errorf("the number of partitions is %d where the record comes from, and %d in %s: %w",
			from.PartitionCount, t.PartitionCount, t.Topic, ErrNeedsChoice)
	case from.Partition < 0 || from.Partition >= t.PartitionCount:
		return 0, fmt.Errorf("topic %s has no partition %d: %w", t.Topic, from.Partition, ErrNeedsChoice)
	}
	return from.Partition, nil
}

// originPrefixes begin the headers "topic" and "partition" of dead letters: those of share groups, Kafka Connect, Kafka
// Streams, Spring for Apache Kafka and its retry topics, Spring Cloud Stream, and Quarkus.
var originPrefixes = []string{
	"__dlq.errors.", "__connect.errors.", "__streams.errors.", "kafka_dlt-original-", "kafka_original-", "x-original-", "dead-letter-",
}

// isOfSpring reports whether one of originPrefixes is that of Spring for Apache Kafka.
func isOfSpring(prefix string) bool { return strings.HasPrefix(prefix, "kafka_") }

// lastOriginPrefix returns the prefix of the last header that names an origin, or "".
func lastOriginPrefix(r *kgo.Record) string {
	for _, h := range slices.Backward(r.Headers) {
		for _, prefix := range originPrefixes {
			if name, has := strings.CutPrefix(h.Key, prefix); has && (name == "topic" || name == "partition") {
				return prefix
			}
		}
	}
	return ""
}

// Origin returns the place at which a record of the topic in has failed, or false if it is no dead letter.
//
// A record can name several places, because a replayed record keeps its headers, and a job may pass them on to records of
// another topic. So only the last failure counts. Spring is the exception: it passes one record through its retry topics, and
// names each of them. Among those, the last place in a preferred topic counts, or else the last of all.
func Origin(r *kgo.Record, in string, preferred ...string) (origin Source, ok bool) {
	last := lastOriginPrefix(r)
	if last == "" {
		return Source{}, false
	}
	for _, prefix := range originPrefixes {
		if prefix != last && !(isOfSpring(prefix) && isOfSpring(last)) {
			continue
		}
		var topics, partitions [][]byte
		for _, h := range r.Headers {
			switch name, has := strings.CutPrefix(h.Key, prefix); {
			case has && name == "topic":
				topics = append(topics, h.Value)
			case has && name == "partition":
				partitions = append(partitions, h.Value)
			}
		}
		if !isOfSpring(prefix) {
			topics, partitions = topics[max(0, len(topics)-1):], partitions[max(0, len(partitions)-1):]
		}
		for i := range max(len(topics), len(partitions)) {
			place := Source{Partition: AnyPartition}
			if i < len(topics) {
				place.Topic = string(topics[i])
			}
			if i < len(partitions) {
				place.Partition = parsePartition(partitions[i])
			}
			if in != "" && place.Topic == in {
				return Source{}, false // it has been replayed, and has kept its headers
			}
			if !ok || !slices.Contains(preferred, origin.Topic) || slices.Contains(preferred, place.Topic) {
				origin, ok = place, true
			}
		}
	}
	return origin, ok
}

// parsePartition reads digits, or the four bytes that Spring writes.
func parsePartition(value []byte) int32 {
	if n, err := strconv.ParseUint(string(value), 10, 31); err == nil {
		return int32(n)
	}
	if len(value) == 4 && value[0] == 0 {
		return int32(binary.BigEndian.Uint32(value))
	}
	return AnyPartition
}
