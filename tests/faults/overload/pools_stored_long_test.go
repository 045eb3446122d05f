//go:build long

package overload

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/protocol"
)

// fill calls add until that returns the rejection. Any other code but 0 ends the test.
func (s *scene) fill(what string, rejection protocol.ErrorCode, add func(i int) int16) (count int) {
	s.t.Helper()
	for ; ; count++ {
		switch code := protocol.ErrorCode(add(count)); code {
		case protocol.None:
		case rejection:
			s.t.Logf("%s: %d", what, count)
			return count
		default:
			s.t.Fatalf("%s, number %d: %v", what, count, code)
		}
	}
}

func (s *scene) createTopic(c *peers.Conn, name string, count int32, settings ...string) int16 {
	asked := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: count, ReplicationFactor: s.replicas}
	for _, setting := range settings {
		key, value, _ := strings.Cut(setting, "=")
		asked.Configs = append(asked.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
	}
	resp := &kmsg.CreateTopicsResponse{Version: 4}
	s.must(c.Call(&kmsg.CreateTopicsRequest{Version: 4, TimeoutMillis: 60_000, Topics: []kmsg.CreateTopicsRequestTopic{asked}}, resp))
	return resp.Topics[0].ErrorCode
}

// produceRequest writes the batch to the first count partitions.
func produceRequest(name string, count int32, batch []byte) *kmsg.ProduceRequest {
	asked := kmsg.ProduceRequestTopic{Topic: name}
	for p := range count {
		asked.Partitions = append(asked.Partitions, kmsg.ProduceRequestTopicPartition{Partition: p, Records: batch})
	}
	return &kmsg.ProduceRequest{Version: 7, Acks: -1, TimeoutMillis: 60_000, Topics: []kmsg.ProduceRequestTopic{asked}}
}

func (s *scene) mustProduce(c *peers.Conn, req *kmsg.ProduceRequest) {
	s.t.Helper()
	testkit.Eventually(s.t, "a produce to "+req.Topics[0].Topic, func() bool {
		resp := &kmsg.ProduceResponse{Version: req.Version}
		s.must(c.Call(req, resp))
		return resp.Topics[0].Partitions[0].ErrorCode == 0
	}, testkit.Within(waitTimeout))
}

func fetchRequest(version int16, name string, count int32, offset int64) *kmsg.FetchRequest {
	asked := kmsg.FetchRequestTopic{Topic: name}
	for p := range count {
		asked.Partitions = append(asked.Partitions, kmsg.FetchRequestTopicPartition{Partition: p, FetchOffset: offset, PartitionMaxBytes: 4 << 20})
	}
	return &kmsg.FetchRequest{Version: version, ReplicaID: -1, MaxWaitMillis: 500, MinBytes: 1, MaxBytes: 50 << 20, SessionEpoch: -1,
		Topics: []kmsg.FetchRequestTopic{asked}}
}

// tieredBatches returns the number of batches of 1 MB in the topic "tiered": more than the cache of remote reads holds.
func (s *scene) tieredBatches() int { return s.limitBytes / 16 >> 20 }

// writeRecords creates the topics that the load reads.
func (s *scene) writeRecords(c *peers.Conn) {
	s.createTopic(c, topic, partitions)
	s.createTopic(c, "producers", partitions)
	s.createTopic(c, "files", 1, "max.message.bytes=104857600")
	s.createTopic(c, "compacted", 1, "cleanup.policy=compact", fmt.Sprint("segment.bytes=", s.limitBytes/40))
	s.createTopic(c, "tiered", 1, "remote.storage.enable=true", "segment.bytes=2097152", "local.retention.bytes=1")
	for range 4 {
		s.mustProduce(c, produceRequest(topic, 4, batchOf(1000, 900, nil)))
	}
	for range s.tieredBatches() {
		s.mustProduce(c, produceRequest("tiered", 1, batchOf(1, 1_000_000, nil)))
	}
}

func (s *scene) fillSchemas() {
	c := s.logIn("alice")
	s.fill("schemas of 300 KB", http.StatusUnprocessableEntity, func(i int) int16 {
		name := fmt.Sprint("with-schema-", i)
		s.createTopic(c, name, 1)
		schema := fmt.Sprintf(`{"type":"record","name":"r%d","doc":"%s","fields":[]}`, i, strings.Repeat("d", 300_000))
		status := s.call(s.ctx, "alice", http.MethodPost, "/subjects/"+name+"-value/versions", strings.NewReader(fmt.Sprintf(`{"schema":%q}`, schema)))
		if status == http.StatusOK {
			return 0
		}
		return int16(cmp.Or(status, -1))
	})
}

// fillGroups commits long metadata in every tenth group, so that few large objects and many small ones both take much of the pool.
func (s *scene) fillGroups() {
	for _, user := range users {
		c := s.logIn(user)
		s.fill("groups of "+user, protocol.ErrInvalidCommitOffsetSize, func(i int) int16 {
			code, err := commit(c, fmt.Sprint(user, i), 2048*(i%10/9))
			s.must(err)
			return code
		})
	}
}

func (s *scene) fillMetadata() {
	c := s.logIn("alice")
	topics := s.fill("topics with 100 partitions", protocol.ErrPolicyViolation, func(i int) int16 {
		return s.createTopic(c, fmt.Sprint("wide-", i), partitions)
	})
	for i := range topics {
		s.mustProduce(c, produceRequest(fmt.Sprint("wide-", i), partitions, batchOf(1, 1, nil)))
	}
	set := func(kind kmsg.ConfigResourceType, name, key, value string) int16 {
		resp := new(kmsg.IncrementalAlterConfigsResponse)
		padded := strings.Repeat("0", 30_000) + value
		s.must(c.Call(&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kind,
			ResourceName: name, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: key, Value: &padded}}}}}, resp))
		return resp.Resources[0].ErrorCode
	}
	keys := []string{"flush.messages", "flush.ms", "segment.ms", "delete.retention.ms", "file.delete.delay.ms", "segment.bytes"}
	s.fill("settings of topics", protocol.ErrPolicyViolation, func(i int) int16 {
		return set(kmsg.ConfigResourceTypeTopic, fmt.Sprint("wide-", i/len(keys)), keys[i%len(keys)], "100000000")
	})
	s.fill("settings of groups", protocol.ErrPolicyViolation, func(i int) int16 {
		return set(kmsg.ConfigResourceTypeGroupConfig, fmt.Sprint("group-", i), "consumer.session.timeout.ms", "50000")
	})
	s.fill("times 500 quotas", protocol.ErrPolicyViolation, func(i int) (code int16) {
		req, resp := new(kmsg.AlterClientQuotasRequest), new(kmsg.AlterClientQuotasResponse)
		for j := range 500 {
			req.Entries = append(req.Entries, kmsg.AlterClientQuotasRequestEntry{
				Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: new(fmt.Sprint("user-", i, "-", j))}},
				Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: "producer_byte_rate", Value: 1e6}}})
		}
		s.must(c.Call(req, resp))
		for _, e := range resp.Entries {
			code = cmp.Or(code, e.ErrorCode)
		}
		return code
	})
}

func (s *scene) fillProducers() {
	for _, user := range users {
		c := s.logIn(user)
		s.fill("producers of "+user, protocol.ErrNotEnoughReplicas, func(int) int16 {
			resp := new(kmsg.InitProducerIDResponse)
			s.must(c.Call(new(kmsg.InitProducerIDRequest), resp))
			code, err := produceTo(c, produceRequest("producers", partitions, batchOf(1, 1, &protocol.Producer{ID: resp.ProducerID})))
			s.must(err)
			return code
		})
	}
}

// fillFetchSessions opens as many sessions as their cache can hold. It rejects nothing.
func (s *scene) fillFetchSessions() {
	const count, entryBytes = 3 * partitions, 256
	c, req := s.logIn("alice"), fetchRequest(7, topic, count, 0)
	req.SessionEpoch, req.MaxWaitMillis, req.Topics[0].Partitions = 0, 0, req.Topics[0].Partitions[4:] // these have no records
	for range mempool.New(int64(s.limitBytes)).MaxOf(mempool.Caches) / entryBytes / count {
		s.must(c.Call(req, &kmsg.FetchResponse{Version: req.Version}))
	}
}
