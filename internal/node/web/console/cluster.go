package console

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/protocol/fault"
)

// Conn sends the requests of one person to one broker. After an error it is closed.
type Conn interface {
	// Request sends a request and returns the response. If the broker does not support the request's version, Request uses
	// the highest version that the broker supports.
	Request(context.Context, kmsg.Request) (kmsg.Response, error)
	Close() error
}

// cluster sends requests to the brokers on behalf of one user, for the duration of one page request.
type cluster struct {
	ctx     context.Context
	options *Options
	who     *request.Caller

	mu    sync.Mutex
	conns map[int32]*brokerConn
}

// brokerConn is the connection to one broker.
type brokerConn struct {
	mu   sync.Mutex
	conn Conn
	err  error // the error from connecting, if that failed

	fetching       sync.Mutex // taken before mu; guards throttledUntil
	throttledUntil time.Time
}

func (c *cluster) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range c.conns {
		if l.conn != nil {
			_ = l.conn.Close()
		}
	}
}

func (c *cluster) connTo(broker int32) *brokerConn {
	c.mu.Lock()
	defer c.mu.Unlock()
	l := c.conns[broker]
	if l == nil {
		l = new(brokerConn)
		c.conns[broker] = l
	}
	return l
}

// anyBroker is the broker id to use when any broker can respond. The request goes to the broker that serves the page, unless it
// is for the controller.
const anyBroker = -1

// brokerFor returns the broker that anyBroker stands for.
func (c *cluster) brokerFor(req kmsg.Request) int32 {
	switch kmsg.Key(req.Key()) {
	case kmsg.CreateTopics, kmsg.DeleteTopics, kmsg.CreatePartitions, kmsg.ElectLeaders, kmsg.AlterPartitionAssignments,
		kmsg.ListPartitionReassignments, kmsg.AlterUserSCRAMCredentials:
		return c.options.Controller()
	}
	return c.options.NodeID
}

// sendRequest sends a request to a broker and returns its response.
func sendRequest[R kmsg.Response](c *cluster, broker int32, req kmsg.Request) (none R, err error) {
	if broker == anyBroker {
		broker = c.brokerFor(req)
	}
	l := c.connTo(broker)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn == nil && l.err == nil {
		l.conn, l.err = c.options.Connect(c.ctx, c.who, broker)
	}
	if l.err != nil {
		l.conn = nil
		return none, fmt.Errorf("cannot query broker %d: %w", broker, l.err)
	}
	resp, err := l.conn.Request(c.ctx, req)
	if err != nil {
		_ = l.conn.Close() // it is still open if the broker lacks the API
		l.conn = nil       // the next request opens a new connection
		return none, fmt.Errorf("broker %d: %w", broker, err)
	}
	return resp.(R), nil
}

// withLatestVersion sets req to the highest version that package kmsg supports, and returns req.
func withLatestVersion[R kmsg.Request](req R) R {
	req.SetVersion(req.MaxVersion())
	return req
}

// deniedError says that the person lacks a permission.
type deniedError struct {
	operation acl.Operation
	resource  acl.Resource
}

// Error implements error.
func (e *deniedError) Error() string {
	return fmt.Sprintf("you lack the permission %s on %s", e.operation.Name(), resourceText(e.resource))
}

func resourceText(r acl.Resource) string {
	if r.Type == acl.ClusterResource {
		return "the cluster"
	}
	return resourceWord(r.Type) + " " + r.Name
}

func resourceWord(t acl.ResourceType) string {
	if t == acl.TransactionalIDResource {
		return "transactional id"
	}
	return strings.ToLower(t.Name())
}

// responseError converts the error code of a response to an error. For an authorization failure, the error names the missing permission.
func responseError(code int16, message *string, op acl.Operation, resource acl.Resource) error {
	switch c := protocol.ErrorCode(code); {
	case c == protocol.None:
		return nil
	case c == protocol.ErrTopicAuthorizationFailed || c == protocol.ErrGroupAuthorizationFailed ||
		c == protocol.ErrClusterAuthorizationFailed || c == protocol.ErrTransactionalIDAuthorizationFailed:
		return &deniedError{op, resource}
	case message != nil && *message != "":
		return protocol.Errorf(c, "%s", *message)
	default:
		return c
	}
}

func isDenied(err error) bool {
	var e *deniedError
	return errors.As(err, &e)
}

// requestBrokersConcurrently sends each broker its request concurrently and returns the joined errors. It calls take for each response; the
// calls never overlap.
func requestBrokersConcurrently[R kmsg.Response, Q kmsg.Request](c *cluster, requests map[int32]Q, take func(broker int32, resp R) error) error {
	ids := slices.Sorted(maps.Keys(requests))
	errs := make([]error, len(ids))
	var wg sync.WaitGroup
	var taking sync.Mutex
	for i, id := range ids {
		wg.Go(func() {
			defer fault.Recover(&errs[i])
			resp, err := sendRequest[R](c, id, requests[id])
			if err != nil {
				errs[i] = err
				return
			}
			taking.Lock()
			defer taking.Unlock()
			errs[i] = take(id, resp)
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// brokerInfo is a broker of the cluster.
type brokerInfo struct {
	ID      int32
	Address string
	Rack    string
	Offline bool // the controller has fenced it, or askIncidents got no response from it
}

// clusterInfo is the information about the cluster that every user may see.
type clusterInfo struct {
	ID         string
	Controller int32
	Brokers    []brokerInfo // sorted by id
}

// requestPerLiveBroker returns a separate copy of a request for each unfenced broker. Copies are needed because sending a request may
// lower its version.
func requestPerLiveBroker[T any](c *clusterInfo, req *T) map[int32]*T {
	requests := map[int32]*T{}
	for _, b := range c.Brokers {
		if !b.Offline {
			own := *req
			requests[b.ID] = &own
		}
	}
	return requests
}

func (c *cluster) describe() (*clusterInfo, error) {
	req := withLatestVersion(kmsg.NewPtrDescribeClusterRequest())
	req.EndpointType, req.IncludeFencedBrokers = 1, true
	resp, err := sendRequest[*kmsg.DescribeClusterResponse](c, anyBroker, req)
	if err == nil {
		err = responseError(resp.ErrorCode, resp.ErrorMessage, acl.Describe, acl.Cluster())
	}
	if err != nil {
		return nil, err
	}
	info := &clusterInfo{ID: resp.ClusterID, Controller: resp.ControllerID}
	for _, b := range resp.Brokers {
		info.Brokers = append(info.Brokers, brokerInfo{ID: b.NodeID, Address: fmt.Sprintf("%s:%d", b.Host, b.Port), Rack: text(b.Rack), Offline: b.IsFenced})
	}
	slices.SortFunc(info.Brokers, func(a, b brokerInfo) int { return int(a.ID) - int(b.ID) })
	return info, nil
}

func text(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// maxPartitionsAsked is the maximum number of partitions in one DescribeTopicPartitions response.
const maxPartitionsAsked = 2000

// walkTopics calls f, in name order, for each of the named topics that exists and that the user may see. For a topic with
// many partitions, f is called several times, each time with some of the partitions.
func (c *cluster) walkTopics(names []string, f func(*kmsg.DescribeTopicPartitionsResponseTopic)) error {
	if len(names) == 0 {
		return nil // a request without names would return all topics
	}
	req := kmsg.NewPtrDescribeTopicPartitionsRequest()
	req.ResponsePartitionLimit = maxPartitionsAsked
	for _, name := range names {
		req.Topics = append(req.Topics, kmsg.DescribeTopicPartitionsRequestTopic{Topic: name})
	}
	for {
		resp, err := sendRequest[*kmsg.DescribeTopicPartitionsResponse](c, anyBroker, req)
		if err != nil {
			return err
		}
		for i := range resp.Topics {
			if t := &resp.Topics[i]; t.ErrorCode == 0 && t.Topic != nil {
				f(t)
			}
		}
		if resp.NextCursor == nil {
			return nil
		}
		req.Cursor = &kmsg.DescribeTopicPartitionsRequestCursor{Topic: resp.NextCursor.Topic, Partition: resp.NextCursor.Partition}
	}
}

// topicMetadata holds the metadata of a topic. Its partitions are sorted by partition number.
type topicMetadata struct {
	name       string
	internal   bool
	partitions []kmsg.MetadataResponseTopicPartition
	err        error
}

// topics looks up topics by name.
func (c *cluster) topics(names []string) (map[string]*topicMetadata, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Version, req.AllowAutoTopicCreation, req.Topics = 9, false, []kmsg.MetadataRequestTopic{}
	for _, name := range names {
		t := kmsg.NewMetadataRequestTopic()
		t.Topic = &name
		req.Topics = append(req.Topics, t)
	}
	found := map[string]*topicMetadata{}
	if len(names) == 0 {
		return found, nil
	}
	resp, err := sendRequest[*kmsg.MetadataResponse](c, anyBroker, req)
	if err != nil {
		return nil, err
	}
	for _, t := range resp.Topics {
		name := text(t.Topic)
		slices.SortFunc(t.Partitions, func(a, b kmsg.MetadataResponseTopicPartition) int { return int(a.Partition) - int(b.Partition) })
		found[name] = &topicMetadata{name: name, internal: t.IsInternal, partitions: t.Partitions,
			err: responseError(t.ErrorCode, nil, acl.Describe, acl.Topic(name))}
	}
	return found, nil
}

func (c *cluster) topic(name string) (*topicMetadata, error) {
	all, err := c.topics([]string{name})
	if err != nil {
		return nil, err
	}
	if t := all[name]; t != nil {
		return t, t.err
	}
	return nil, protocol.ErrUnknownTopicOrPartition
}

// Timestamps with which ListOffsets asks for the earliest and the latest offset.
const (
	atStart = ops.EarliestOffset
	atEnd   = ops.LatestOffset
)

// offsets asks the leaders of the wanted partitions for their offsets at the timestamp at, which may also be atStart or
// atEnd. A partition is missing from the result if it has no such offset or no leader, or if the request for it failed.
// Only the last case yields an error. If isOnlyShown, the leaders need no proof; see [ops.ForLag].
func (c *cluster) offsets(topics map[string]*topicMetadata, wanted func(topic string, partition int32) bool,
	at int64, isOnlyShown bool) (map[protocol.TopicPartition]int64, error) {
	var names []protocol.TopicPartition
	for _, name := range slices.Sorted(maps.Keys(topics)) {
		for _, p := range topics[name].partitions {
			if p.Leader >= 0 && wanted(name, p.Partition) {
				names = append(names, protocol.TopicPartition{Topic: name, Partition: p.Partition})
			}
		}
	}
	var client ops.Client = &opsClient{cluster: c, topics: topics}
	if isOnlyShown {
		client = ops.ForLag(client)
	}
	listed := ops.ListOffsets(c.ctx, client, names, at)
	found := map[protocol.TopicPartition]int64{}
	var first error
	for _, name := range names {
		var code *kerr.Error
		switch o := listed[name]; {
		case o.Offset >= 0:
			found[name] = o.Offset
		case first != nil:
		case errors.As(o.Err, &code):
			first = responseError(code.Code, nil, acl.Describe, acl.Topic(name.Topic))
		default:
			first = o.Err
		}
	}
	return found, first
}

// allPartitions is a filter for cluster.offsets that selects all partitions.
func allPartitions(string, int32) bool { return true }
