package ops

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Nodes are the nodes of a cluster, as far as a user may see them.
type Nodes struct {
	Brokers         []Broker
	OnlyControllers []int32 // the voters that are not brokers
	OnlyObservers   []int32 // the nodes that copy the metadata, and neither vote nor are brokers
	QuorumErr       error   // why OnlyControllers is not known, or nil
	Newest          *Admin  // see [Admin.Newest]
}

// Nodes lists the nodes. Unlike [Cluster.State], it needs no permissions and no leader of the metadata quorum.
func (a *Admin) Nodes(ctx context.Context) (*Nodes, error) {
	limited, cancel := context.WithTimeout(ctx, BrokerTimeout)
	defer cancel()
	quorum, err := ReadQuorum(limited, a.cluster.client)
	n := &Nodes{QuorumErr: err, Newest: new(*a)}
	if n.Brokers, n.Newest.target, err = a.cluster.listAndProbeBrokers(ctx, quorum); err != nil {
		return nil, err
	}
	if quorum != nil {
		isBroker := func(id int32) bool { return slices.ContainsFunc(n.Brokers, func(b Broker) bool { return b.ID == id }) }
		for _, v := range quorum.Voters {
			if !isBroker(v.ID) {
				n.OnlyControllers = append(n.OnlyControllers, v.ID)
			}
		}
		n.OnlyObservers = slices.DeleteFunc(slices.Sorted(maps.Keys(quorum.Observers)), isBroker)
	}
	return n, nil
}

// RemoveVoter removes a node from the metadata quorum.
func RemoveVoter(ctx context.Context, to kmsg.Requestor, id int32, directory [16]byte) error {
	resp, err := request(ctx, to, &kmsg.RemoveRaftVoterRequest{VoterID: id, VoterDirectoryID: directory})
	return requestError(err, resp.ErrorCode, resp.ErrorMessage, "cannot remove node %d from the metadata quorum", id)
}

// UnregisterBroker removes a stopped broker. On ZooKeeper, deletions of topics then no longer wait for it.
func UnregisterBroker(ctx context.Context, to kmsg.Requestor, id int32) error {
	resp, err := request(ctx, to, &kmsg.UnregisterBrokerRequest{BrokerID: id})
	return requestError(err, resp.ErrorCode, resp.ErrorMessage, "cannot unregister broker %d", id)
}

// MoveLogs starts to move replicas of a broker to one of its log directories.
func (a *Admin) MoveLogs(ctx context.Context, broker int32, dir string, partitions kadm.TopicsSet) error {
	resp, err := a.AlterBrokerReplicaLogDirs(ctx, broker, kadm.AlterReplicaLogDirsReq{dir: partitions})
	errs := []error{wrapError(err, "cannot move replicas of broker %d", broker)}
	for _, r := range resp.Sorted() {
		errs = append(errs, wrapError(r.Err, "cannot move %s-%d", r.Topic, r.Partition))
	}
	return errors.Join(errs...)
}
