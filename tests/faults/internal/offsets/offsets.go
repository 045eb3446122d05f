// Package offsets moves and reads end offsets and committed offsets with single requests to one broker. A client library would
// retry them at another broker. An error code of a response is returned as a [protocol.ErrorCode].
package offsets

import (
	"cmp"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/protocol"
)

// None is the offset of a response that has neither an offset nor an error.
const None = -1

// Query is one form of a request for an offset.
type Query struct {
	Name string
	Ask  func(*peers.Conn) (offset int64, err error)
}

// Append writes one record, and returns the offset that follows it.
func Append(conn *peers.Conn, tp protocol.TopicPartition, acks int16, value string) (end int64, err error) {
	record := protocol.Record{Timestamp: time.Now().UnixMilli(), Key: []byte("key"), Value: []byte(value)}
	batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{}, record)
	if err != nil {
		return 0, err
	}
	req, resp := kmsg.NewPtrProduceRequest(), kmsg.NewPtrProduceResponse()
	req.Version, req.Acks, req.TimeoutMillis = 7, acks, 5000
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: tp.Topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: tp.Partition, Records: batch}}}}
	if err := conn.Call(req, resp); err != nil {
		return 0, err
	}
	result := resp.Topics[0].Partitions[0]
	return result.BaseOffset + 1, errorOf(result.ErrorCode)
}

// Commit commits an offset for a group without members.
func Commit(conn *peers.Conn, group string, tp protocol.TopicPartition, offset int64) error {
	req, resp := kmsg.NewPtrOffsetCommitRequest(), kmsg.NewPtrOffsetCommitResponse()
	req.Version, req.Group = 5, group
	partitions := []kmsg.OffsetCommitRequestTopicPartition{{Partition: tp.Partition, Offset: offset}}
	req.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: tp.Topic, Partitions: partitions}}
	if err := conn.Call(req, resp); err != nil {
		return err
	}
	return errorOf(resp.Topics[0].Partitions[0].ErrorCode)
}

// EndQueries returns forms of ListOffsets for the end of a partition. Version 0 has a response of its own, version 2 adds the
// isolation level, and version 5 the error OFFSET_NOT_AVAILABLE.
func EndQueries(tp protocol.TopicPartition) (queries []Query) {
	for _, version := range []int16{0, 1, 2, 5, 10} {
		for level, name := range []string{"read_uncommitted", "read_committed"} {
			if level == 0 || version >= 2 {
				ask := func(conn *peers.Conn) (int64, error) { return listEnd(conn, version, int8(level), tp) }
				queries = append(queries, Query{fmt.Sprintf("ListOffsets v%d with %s", version, name), ask})
			}
		}
	}
	return queries
}

func listEnd(conn *peers.Conn, version int16, isolationLevel int8, tp protocol.TopicPartition) (int64, error) {
	req, resp := kmsg.NewPtrListOffsetsRequest(), kmsg.NewPtrListOffsetsResponse()
	req.Version, req.ReplicaID, req.IsolationLevel = version, -1, isolationLevel
	partitions := []kmsg.ListOffsetsRequestTopicPartition{{Partition: tp.Partition, CurrentLeaderEpoch: -1, Timestamp: -1, MaxNumOffsets: 1}}
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: tp.Topic, Partitions: partitions}}
	if err := conn.Call(req, resp); err != nil {
		return 0, err
	}
	result := resp.Topics[0].Partitions[0]
	if len(result.OldStyleOffsets) > 0 {
		result.Offset = result.OldStyleOffsets[0]
	}
	return result.Offset, errorOf(result.ErrorCode)
}

// CommittedQueries returns forms of OffsetFetch for a group that commits only this partition. Version 2 adds the request for all
// topics and an error for the group, version 7 stable offsets, and version 8 a list of groups.
func CommittedQueries(group string, tp protocol.TopicPartition) (queries []Query) {
	for _, version := range []int16{1, 2, 7, 9} {
		for _, scope := range []string{"one partition", "all topics"} {
			req := kmsg.NewPtrOffsetFetchRequest()
			req.Version, req.Group = version, group
			req.Groups = []kmsg.OffsetFetchRequestGroup{{Group: group, MemberEpoch: -1}}
			if scope == "one partition" {
				req.RequireStable = true
				req.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: tp.Topic, Partitions: []int32{tp.Partition}}}
				req.Groups[0].Topics = []kmsg.OffsetFetchRequestGroupTopic{{Topic: tp.Topic, Partitions: []int32{tp.Partition}}}
			} else if version < 2 {
				continue
			}
			ask := func(conn *peers.Conn) (int64, error) { return fetchCommitted(conn, req) }
			queries = append(queries, Query{fmt.Sprintf("OffsetFetch v%d for %s", version, scope), ask})
		}
	}
	return queries
}

func fetchCommitted(conn *peers.Conn, req *kmsg.OffsetFetchRequest) (int64, error) {
	resp := kmsg.NewPtrOffsetFetchResponse()
	if err := conn.Call(req, resp); err != nil {
		return 0, err
	}
	offset, code := int64(None), resp.ErrorCode
	for _, topic := range resp.Topics {
		offset, code = topic.Partitions[0].Offset, cmp.Or(code, topic.Partitions[0].ErrorCode)
	}
	for _, group := range resp.Groups {
		code = group.ErrorCode
		for _, topic := range group.Topics {
			offset, code = topic.Partitions[0].Offset, cmp.Or(code, topic.Partitions[0].ErrorCode)
		}
	}
	return offset, errorOf(code)
}

func errorOf(code int16) error {
	if code == 0 {
		return nil
	}
	return protocol.ErrorCode(code)
}
