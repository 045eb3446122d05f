package ops

import (
	"context"
	"errors"
	"net"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Metadata changes do not reach all brokers at the same time, and a busy broker may lag. A command that read from an
// arbitrary broker could miss the effect of the previous command. This file therefore finds the broker with the newest
// metadata.

// NewestTopics lists all topics, by querying the broker with the newest metadata. If this user may not read the state of the
// metadata quorum, any broker may respond.
func (c *Cluster) NewestTopics(ctx context.Context) (*kmsg.MetadataResponse, error) {
	newest, err := c.newestBroker(ctx)
	if err != nil {
		return nil, err
	}
	return allTopics(ctx, newest)
}

func (c *Cluster) newestBroker(ctx context.Context) (kmsg.Requestor, error) {
	quorum, err := ReadQuorum(ctx, c.client)
	if errors.Is(err, kerr.ClusterAuthorizationFailed) {
		return c.client, nil
	}
	if err != nil {
		return nil, wrapError(err, "cannot read the state of the metadata quorum")
	}
	_, newest, err := c.listAndProbeBrokers(ctx, quorum)
	return newest, err
}

// Newest returns an Admin whose [Admin.AsClient] asks the broker that [Cluster.NewestTopics] would ask. So do the methods that
// list topics, ACLs, users and quotas. It shares its connections with a.
func (a *Admin) Newest(ctx context.Context) (_ *Admin, err error) {
	newest := *a
	newest.target, err = a.cluster.newestBroker(ctx)
	return &newest, err
}

// AllTopics lists all topics.
func (a *Admin) AllTopics(ctx context.Context) (*kmsg.MetadataResponse, error) {
	return allTopics(ctx, a.target)
}

// listAndProbeBrokers lists the registered brokers and checks that each responds: the controller notices a crashed
// broker only after some seconds. The list comes from the broker with the newest metadata. That broker is
// returned too, for further requests.
func (c *Cluster) listAndProbeBrokers(ctx context.Context, quorum *Quorum) ([]Broker, kmsg.Requestor, error) {
	versions := map[int32]int64{} // metadata version by broker id; -1 if the broker does not respond
	var newest kmsg.Requestor = c.client
	for asked := int32(-1); ; {
		list, err := DescribeCluster(ctx, newest)
		if err != nil {
			return nil, nil, err
		}
		c.fetchMetadataVersions(ctx, list.Brokers, versions)
		next := brokerWithNewestMetadata(versions)
		if quorum == nil { // the versions of different brokers cannot be compared, but the controller has the newest metadata
			next = list.ControllerID
		}
		i := slices.IndexFunc(list.Brokers, func(b kmsg.DescribeClusterResponseBroker) bool { return b.NodeID == next })
		if next == asked || i < 0 || versions[next] < 0 {
			return brokersOf(list.Brokers, versions), newest, nil
		}
		asked = next
		newest = c.At(NewBroker(list.Brokers[i]).Address)
	}
}

// fetchMetadataVersions asks each unfenced broker for the version of its metadata, unless versions already has an entry for it.
func (c *Cluster) fetchMetadataVersions(ctx context.Context, brokers []kmsg.DescribeClusterResponseBroker, versions map[int32]int64) {
	ctx, cancel := context.WithTimeout(ctx, BrokerTimeout)
	defer cancel()
	unasked := slices.DeleteFunc(slices.Clone(brokers), func(b kmsg.DescribeClusterResponseBroker) bool {
		_, known := versions[b.NodeID]
		return b.IsFenced || known
	})
	responses, errs := AskEach(unasked, func(b kmsg.DescribeClusterResponseBroker) (*kmsg.ApiVersionsResponse, error) {
		return APIVersionsRequest().RequestWith(ctx, c.At(NewBroker(b).Address))
	})
	for i, b := range unasked {
		versions[b.NodeID] = -1
		if errs[i] == nil {
			// Both Apache's brokers and ours report their metadata offset in this field.
			versions[b.NodeID] = max(0, responses[i].FinalizedFeaturesEpoch)
		}
	}
}

// brokerWithNewestMetadata returns the broker with the highest version, preferring the lowest id in a tie. It returns -1 if no broker
// responded.
func brokerWithNewestMetadata(versions map[int32]int64) int32 {
	newest := int32(-1)
	for id, version := range versions {
		if version >= 0 && (newest < 0 || version > versions[newest] || (version == versions[newest] && id < newest)) {
			newest = id
		}
	}
	return newest
}

// NewBroker converts an entry of [DescribeCluster]. The broker counts as live unless it is fenced.
func NewBroker(b kmsg.DescribeClusterResponseBroker) Broker {
	return Broker{ID: b.NodeID, Address: net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port))), Rack: orEmpty(b.Rack), Live: !b.IsFenced}
}

func brokersOf(list []kmsg.DescribeClusterResponseBroker, versions map[int32]int64) []Broker {
	brokers := mapSlice(list, NewBroker)
	for i, b := range brokers {
		version, asked := versions[b.ID]
		brokers[i].Live = b.Live && asked && version >= 0
	}
	return brokers
}
