//go:build long

package overload

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/protocol"
)

// way is one way to make the broker hold memory. The function send adds some under a name that is new each time, and returns
// the error code.
type way struct {
	name string
	send func(c *peers.Conn, name string, i int) (code int16, err error)
}

func ways() []way {
	return []way{
		{"groups with offsets", func(c *peers.Conn, name string, _ int) (int16, error) { return commit(c, name, 0) }},
		{"offsets with metadata", func(c *peers.Conn, name string, _ int) (int16, error) { return commit(c, name, 4096) }},
		{"growth of one group", func(c *peers.Conn, name string, _ int) (int16, error) {
			return joinConsumer(c, "growing", name, 2000)
		}},
		{"classic members", func(c *peers.Conn, name string, _ int) (int16, error) { return joinClassic(c, 3, name) }},
		{"pending member ids", func(c *peers.Conn, name string, _ int) (int16, error) { return joinClassic(c, 5, name) }},
		{"consumers", func(c *peers.Conn, name string, _ int) (int16, error) { return joinConsumer(c, name, "m", 100) }},
		{"share groups", joinShare},
		{"streams groups", joinStreams},
		{"transactional ids", initProducer},
		{"groups that are deleted", commitAndDelete},
	}
}

func commit(c *peers.Conn, group string, metadataBytes int) (int16, error) {
	req := &kmsg.OffsetCommitRequest{Version: 7, Group: group, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{Topic: topic}}}
	metadata := strings.Repeat("m", metadataBytes)
	for p := range int32(partitions) {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: p, Metadata: &metadata})
	}
	resp := &kmsg.OffsetCommitResponse{Version: req.Version}
	if err := c.Call(req, resp); err != nil {
		return 0, err
	}
	return resp.Topics[0].Partitions[0].ErrorCode, nil
}

func commitAndDelete(c *peers.Conn, group string, _ int) (int16, error) {
	code, err := commit(c, group, 0)
	if err != nil || code != 0 {
		return code, err
	}
	return 0, c.Call(&kmsg.DeleteGroupsRequest{Groups: []string{group}}, new(kmsg.DeleteGroupsResponse))
}

func joinClassic(c *peers.Conn, version int16, group string) (int16, error) {
	const longestMs = 30 * 60 * 1000
	req := &kmsg.JoinGroupRequest{Version: version, Group: group, SessionTimeoutMillis: longestMs, RebalanceTimeoutMillis: longestMs,
		ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: make([]byte, 50_000)}}}
	resp := &kmsg.JoinGroupResponse{Version: version}
	err := c.Call(req, resp)
	if resp.ErrorCode == int16(protocol.ErrMemberIDRequired) {
		return 0, err
	}
	return resp.ErrorCode, err
}

func joinConsumer(c *peers.Conn, group, member string, topics int) (int16, error) {
	req := &kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: group, MemberID: member, RebalanceTimeoutMillis: 60_000,
		SubscribedTopicNames: []string{topic}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{}}
	for i := range topics {
		req.SubscribedTopicNames = append(req.SubscribedTopicNames, fmt.Sprint("topic-", i))
	}
	resp := &kmsg.ConsumerGroupHeartbeatResponse{Version: req.Version}
	err := c.Call(req, resp)
	return resp.ErrorCode, err
}

func joinShare(c *peers.Conn, group string, _ int) (int16, error) {
	req := &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: group, MemberID: "m", SubscribedTopicNames: []string{topic}}
	resp := &kmsg.ShareGroupHeartbeatResponse{Version: req.Version}
	err := c.Call(req, resp)
	return resp.ErrorCode, err
}

func joinStreams(c *peers.Conn, group string, _ int) (int16, error) {
	req := &kmsg.StreamsGroupHeartbeatRequest{Group: group, MemberID: "m", RebalanceTimeoutMillis: 60_000, ProcessID: &group,
		ActiveTasks: []kmsg.TaskIDs{}, StandbyTasks: []kmsg.TaskIDs{}, WarmupTasks: []kmsg.TaskIDs{},
		Topology: new(kmsg.StreamsGroupHeartbeatRequestTopology)}
	for i := range 20 {
		req.Topology.Subtopologies = append(req.Topology.Subtopologies,
			kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{SubtopologyID: fmt.Sprint(i), SourceTopics: []string{topic}})
	}
	resp := new(kmsg.StreamsGroupHeartbeatResponse)
	err := c.Call(req, resp)
	return resp.ErrorCode, err
}

func initProducer(c *peers.Conn, name string, i int) (int16, error) {
	id := name + strings.Repeat("x", i%2*20_000)
	req := &kmsg.InitProducerIDRequest{Version: 1, TransactionalID: &id, TransactionTimeoutMillis: 60_000}
	resp := &kmsg.InitProducerIDResponse{Version: req.Version}
	err := c.Call(req, resp)
	return resp.ErrorCode, err
}

// attack is the user's connections, one for each way. Each sends its next request as soon as it has a response.
type attack struct {
	running   sync.WaitGroup
	responses []map[protocol.ErrorCode]int // for each way
}

func startAttack(ctx context.Context, address, phase string) *attack {
	a := new(attack)
	for _, w := range ways() {
		responses := map[protocol.ErrorCode]int{}
		a.responses = append(a.responses, responses)
		a.running.Go(func() {
			for connection := 0; ctx.Err() == nil; connection++ {
				w.repeat(ctx, address, fmt.Sprint(phase, " ", w.name, " ", connection), responses)
				time.Sleep(100 * time.Millisecond)
			}
		})
	}
	return a
}

func logIn(address, user string) (*peers.Conn, error) {
	c, err := peers.Dial(address, "overload")
	if err != nil {
		return nil, err
	}
	return logInOn(c, user)
}

// logInOn closes the connection if it fails.
func logInOn(c *peers.Conn, user string) (*peers.Conn, error) {
	err := c.Call(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"}, &kmsg.SASLHandshakeResponse{Version: 1})
	if err == nil {
		err = c.Call(&kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00" + user + "\x00" + password)}, new(kmsg.SASLAuthenticateResponse))
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// repeat sends requests on a new connection until that fails or ctx ends. It counts a failure as NETWORK_EXCEPTION.
func (w *way) repeat(ctx context.Context, address, prefix string, responses map[protocol.ErrorCode]int) {
	c, err := logIn(address, "mallory")
	if err == nil {
		defer c.Close()
	}
	for i := 0; err == nil && ctx.Err() == nil; i++ {
		var code int16
		code, err = w.send(c, fmt.Sprint(prefix, " ", i), i)
		if err == nil {
			responses[protocol.ErrorCode(code)]++
		}
	}
	if err != nil {
		responses[protocol.ErrNetworkException]++
	}
}

// wait returns, once the context of the attack has ended, the responses as lines of text and the number of rejections.
func (a *attack) wait() (report string, rejections int) {
	a.running.Wait()
	for i, w := range ways() {
		responses := a.responses[i]
		rejections += responses[protocol.ErrGroupMaxSizeReached] + responses[protocol.ErrInvalidCommitOffsetSize]
		report += fmt.Sprintf("  %-24s %v\n", w.name, responses)
	}
	return report, rejections
}
