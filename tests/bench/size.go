package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/tests/internal/procfs"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The scenario size measures the same small requests on a broker that is almost empty, and on one with many partitions, groups
// and connections. Their cost should not differ.
type sizeBench struct {
	*bench
	conn   *peers.Conn
	held   []*peers.Conn
	topics int // of partitionsPerTopic partitions; each has a group with one member and offsets, and two connections
	names  int
}

const partitionsPerTopic = 10

func sizeTopic(i int) string { return fmt.Sprint("size-", i) }

func (b *bench) size(context.Context) error {
	options := b.options("size")
	options.Config["group.consumer.session.timeout.ms"] = "3600000" // the members send no heartbeats
	options.Config["group.consumer.max.session.timeout.ms"] = "3600000"
	delete(options.Config, "log.retention.check.interval.ms")
	broker, err := b.cache.StartBroker(b.kind, options)
	if err != nil {
		return err
	}
	defer broker.Close()
	defer broker.Kill()
	own := *b
	own.addr, own.pid = broker.Addr, broker.Pid
	s := &sizeBench{bench: &own}
	defer func() {
		for _, c := range s.held {
			c.Close()
		}
	}()
	if s.conn, err = s.connect(); err != nil {
		return err
	}
	for _, topics := range []int{10, 5 * b.partitions / partitionsPerTopic} {
		if err := s.growTo(topics); err != nil {
			return err
		}
		if err := s.measureRequests(); err != nil {
			return err
		}
	}
	return nil
}

func (s *sizeBench) connect() (*peers.Conn, error) {
	c, err := peers.Dial(s.addr, "size")
	if err != nil {
		return nil, err
	}
	s.held = append(s.held, c)
	return c, c.Call(new(kmsg.ApiVersionsRequest), new(kmsg.ApiVersionsResponse))
}

func (s *sizeBench) growTo(topics int) error {
	for first := s.topics; first < topics; first += 100 {
		var names []string
		for i := first; i < min(first+100, topics); i++ {
			names = append(names, sizeTopic(i))
		}
		if err := s.createTopics(names...); err != nil {
			return err
		}
	}
	for ; s.topics < topics; s.topics++ {
		name := sizeTopic(s.topics)
		err := retryWhileLoading(func() error { return s.commit(name, name, partitionsPerTopic) })
		if err == nil {
			err = s.heartbeat(name, name, 0)
		}
		_, first := s.connect()
		_, second := s.connect()
		if err := errors.Join(err, first, second); err != nil {
			return err
		}
	}
	return nil
}

// retryWhileLoading repeats a request until the coordinator of groups is ready.
func retryWhileLoading(request func() error) error {
	return testkit.Poll(context.Background(), "the group coordinator", request, testkit.Every(100*time.Millisecond))
}

func (s *sizeBench) measureRequests() error {
	topic := sizeTopic(0)
	newName := func() string {
		s.names++
		return fmt.Sprint("new-", s.names)
	}
	for _, r := range []struct {
		name string
		send func() error
	}{
		{"a second without requests", func() error { time.Sleep(time.Second); return nil }},
		{"metadata of a topic", func() error {
			return s.conn.Call(&kmsg.MetadataRequest{Version: 9, Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}, new(kmsg.MetadataResponse))
		}},
		{"commit", func() error { return s.commit("without-members", topic, 1) }},
		{"offsets of a group", func() error {
			return s.conn.Call(&kmsg.OffsetFetchRequest{Version: 5, Group: topic}, new(kmsg.OffsetFetchResponse))
		}},
		{"a member joins and leaves", func() error {
			if err := s.heartbeat("passing", topic, 0); err != nil {
				return err
			}
			return s.heartbeat("passing", topic, -1)
		}},
		{"a connection", func() error {
			c, err := s.connect()
			if c != nil {
				s.held = s.held[:len(s.held)-1]
				c.Close()
			}
			return err
		}},
		{"create and delete a topic", func() error {
			name := newName()
			deletion := &kmsg.DeleteTopicsRequest{Version: 4, TopicNames: []string{name}, TimeoutMillis: 60_000}
			if err := s.createTopics(name); err != nil {
				return err
			}
			return s.conn.Call(deletion, new(kmsg.DeleteTopicsResponse))
		}},
	} {
		count := 0
		cpu, err := s.used(func() error {
			for began := time.Now(); time.Since(began) < s.measure; count++ {
				if err := r.send(); err != nil {
					return fmt.Errorf("%s: %w", r.name, err)
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
		s.add(fmt.Sprintf("%d topics: %s", s.topics, r.name), "µs", float64(cpu.Microseconds())/float64(count))
	}
	return nil
}

func errorOf(code int16, err error) error {
	if err == nil && code != 0 {
		return protocol.ErrorCode(code)
	}
	return err
}

func (s *sizeBench) createTopics(names ...string) error {
	request := &kmsg.CreateTopicsRequest{Version: 5, TimeoutMillis: 60_000}
	for _, name := range names {
		request.Topics = append(request.Topics, kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: partitionsPerTopic, ReplicationFactor: 1})
	}
	var response kmsg.CreateTopicsResponse
	err := s.conn.Call(request, &response)
	for _, t := range response.Topics {
		err = errorOf(t.ErrorCode, err)
	}
	return err
}

func (s *sizeBench) commit(group, topic string, partitions int32) error {
	request := &kmsg.OffsetCommitRequest{Version: 8, Group: group, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{Topic: topic}}}
	for p := range partitions {
		request.Topics[0].Partitions = append(request.Topics[0].Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: p, LeaderEpoch: -1})
	}
	var response kmsg.OffsetCommitResponse
	if err := s.conn.Call(request, &response); err != nil {
		return err
	}
	err := errorOf(response.Topics[0].Partitions[0].ErrorCode, nil)
	if err != nil { // the first search for a coordinator creates the topic of offsets
		s.conn.Call(&kmsg.FindCoordinatorRequest{Version: 2, CoordinatorKey: group}, new(kmsg.FindCoordinatorResponse))
	}
	return err
}

// heartbeat joins a group of the consumer protocol with the epoch 0, and leaves it with -1.
func (s *sizeBench) heartbeat(group, topic string, epoch int32) error {
	request := &kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: group, MemberID: "member", MemberEpoch: epoch, RebalanceTimeoutMillis: 3_600_000,
		SubscribedTopicNames: []string{topic}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{}}
	var response kmsg.ConsumerGroupHeartbeatResponse
	err := s.conn.Call(request, &response)
	return errorOf(response.ErrorCode, err)
}

// used is the CPU time of the broker during a load.
func (s *sizeBench) used(load func() error) (time.Duration, error) {
	first, err := procfs.Read(s.pid)
	if err != nil {
		return 0, err
	}
	if err := load(); err != nil {
		return 0, err
	}
	last, err := procfs.Read(s.pid)
	return last.CPU - first.CPU, err
}
