package ops

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// controllerEndpoints is the endpoint type with which DescribeCluster asks for controllers.
const controllerEndpoints = 2

// controllerClient is a [Client] for controller listeners (KIP-919). These serve no Metadata, which kgo needs to choose a
// node, so it sends each request to an address.
type controllerClient struct {
	at        func(address string) kmsg.Requestor
	active    string           // the address of the leader or, if there is none, of the controller that has responded
	addresses map[int32]string // by node id
}

// UseControllers makes the Admin send its requests to controller listeners. It asks the addresses in turn for the
// controllers, each for at most timeout. Afterwards the methods of kadm and Raw do not work. It must be called before
// any other method.
func (a *Admin) UseControllers(ctx context.Context, bootstrap []string, timeout time.Duration) error {
	err := errNoResponse
	for _, address := range bootstrap {
		var resp *kmsg.DescribeClusterResponse
		if resp, err = a.describeControllers(ctx, address, timeout); err != nil {
			continue
		}
		if err := ResponseError(resp.ErrorCode, resp.ErrorMessage, "cannot use the controller at %s", address); err != nil {
			return err
		}
		c := &controllerClient{at: a.cluster.At, active: address, addresses: map[int32]string{}}
		for _, node := range resp.Brokers {
			c.addresses[node.NodeID] = NewBroker(node).Address
		}
		if leader, ok := c.addresses[resp.ControllerID]; ok {
			c.active = leader
		}
		a.target, a.cluster.client = c, c
		return nil
	}
	return wrapError(err, "cannot find the controllers")
}

func (a *Admin) describeControllers(ctx context.Context, address string, timeout time.Duration) (*kmsg.DescribeClusterResponse, error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.EndpointType = controllerEndpoints
	resp, err := request(ctx, Timed(a.cluster.At(address), timeout), req)
	if err == nil && resp.ErrorCode == 0 && resp.EndpointType != controllerEndpoints { // a broker that has only v0
		resp.ErrorCode = kerr.MismatchedEndpointType.Code
	}
	return resp, err
}

// Request implements Client.
func (c *controllerClient) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	if name := nodeOfConfigRequest(req); name != "" {
		id, err := strconv.ParseInt(name, 10, 32)
		if err != nil {
			return nil, errors.New(strconv.Quote(name) + " is not the id of a node")
		}
		return c.RequestBroker(ctx, int32(id), req)
	}
	return c.at(c.active).Request(ctx, req)
}

// RequestSharded implements Client. There is always one shard.
func (c *controllerClient) RequestSharded(ctx context.Context, req kmsg.Request) []kgo.ResponseShard {
	resp, err := c.Request(ctx, req)
	return []kgo.ResponseShard{{Meta: kgo.BrokerMetadata{NodeID: -1}, Req: req, Resp: resp, Err: err}}
}

// RequestBroker implements Client. The id is that of a controller, or -1 for the active one.
func (c *controllerClient) RequestBroker(ctx context.Context, id int32, req kmsg.Request) (kmsg.Response, error) {
	if id < 0 {
		return c.at(c.active).Request(ctx, req)
	}
	address, ok := c.addresses[id]
	if !ok {
		return nil, errors.New("node " + strconv.Itoa(int(id)) + " is not a controller, and only it can respond: use --bootstrap-server")
	}
	return c.at(address).Request(ctx, req)
}

// nodeOfConfigRequest returns the name of the node that has to handle a request about settings, or "" if any controller
// can. Only a node knows its file and its loggers. A node rejects the resources of other nodes.
func nodeOfConfigRequest(req kmsg.Request) string {
	switch req := req.(type) {
	case *kmsg.DescribeConfigsRequest:
		for _, r := range req.Resources {
			if r.ResourceType == kmsg.ConfigResourceTypeBroker || r.ResourceType == kmsg.ConfigResourceTypeBrokerLogger {
				return r.ResourceName
			}
		}
	case *kmsg.IncrementalAlterConfigsRequest:
		for _, r := range req.Resources {
			if r.ResourceType == kmsg.ConfigResourceTypeBrokerLogger {
				return r.ResourceName
			}
		}
	}
	return ""
}

// MovingState returns a State that has only the partitions that are being reassigned. Controllers serve this request too.
func (c *Cluster) MovingState(ctx context.Context) (*State, error) {
	moving, err := listReassignments(ctx, c.client, c.timeoutMs)
	if err != nil {
		return nil, err
	}
	s := &State{}
	for _, name := range SortedPartitions(moving) {
		s.Partitions = append(s.Partitions, Partition{Topic: name.Topic, Partition: name.Partition, Leader: -1, Moving: true,
			Replicas: moving[name].Target(), Origin: moving[name].Origin()})
	}
	return s, nil
}

// Quorum returns the state of the metadata quorum, or nil if the cluster keeps its metadata in ZooKeeper.
func (c *Cluster) Quorum(ctx context.Context) (*Quorum, error) {
	q, err := ReadQuorum(ctx, c.client)
	return q, wrapError(err, "cannot read the state of the metadata quorum")
}
