package console

import (
	"context"
	"errors"
	"fmt"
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

func isDenied(err error) bool { return errors.As(err, new(*deniedError)) }

// clusterInfo is the information about the cluster that every user may see.
type clusterInfo struct {
	ID         string
	Controller int32
	Brokers    []ops.Broker // sorted by id; see noteFailure for those that do not respond
}

func (c *cluster) describe() (*clusterInfo, error) {
	resp, err := ops.DescribeCluster(c.ctx, c.newOpsClient())
	if err != nil {
		return nil, opsError(err, acl.Describe, acl.Cluster())
	}
	info := &clusterInfo{ID: resp.ClusterID, Controller: resp.ControllerID}
	for _, b := range resp.Brokers {
		info.Brokers = append(info.Brokers, ops.NewBroker(b))
	}
	slices.SortFunc(info.Brokers, func(a, b ops.Broker) int { return int(a.ID) - int(b.ID) })
	return info, nil
}

func text(s *string) string {
	if s == nil {
		return ""
	}
	return *s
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
	described, err := ops.LookUpTopics(c.ctx, c.newOpsClient(), names)
	if err != nil {
		return nil, err
	}
	found := map[string]*topicMetadata{}
	for _, t := range described {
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

// pathTopic returns the topic that the path names. The user must be allowed to describe it.
func (v *pageRequest) pathTopic() (*topicMetadata, error) { return v.topic(v.r.PathValue("topic")) }

// offsetError converts the error of a listed offset. A missing leader is no error, because pages show it as the partition's state.
func offsetError(err error, topic string) error {
	if errors.Is(err, errNoLeader) {
		return nil
	}
	if code, isResponse := errors.AsType[*kerr.Error](err); isResponse {
		return responseError(code.Code, nil, acl.Describe, acl.Topic(topic))
	}
	return err
}
