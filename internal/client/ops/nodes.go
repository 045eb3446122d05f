package ops

import (
	"context"
	"slices"
)

// Nodes are the nodes of a cluster, as far as a user may see them.
type Nodes struct {
	Brokers         []Broker
	OnlyControllers []int32 // the voters that are not brokers
	QuorumErr       error   // why OnlyControllers is not known, or nil
	Newest          *Admin  // see [Admin.Newest]
}

// Nodes lists the nodes. Unlike [Cluster.State], it needs no permissions and no leader of the metadata quorum.
func (a *Admin) Nodes(ctx context.Context) (*Nodes, error) {
	limited, cancel := context.WithTimeout(ctx, BrokerTimeout)
	defer cancel()
	quorum, err := a.cluster.quorum(limited)
	n := &Nodes{QuorumErr: err, Newest: new(*a)}
	if n.Brokers, n.Newest.target, err = a.cluster.listAndProbeBrokers(ctx, quorum); err != nil {
		return nil, err
	}
	if quorum != nil {
		for _, v := range quorum.Voters {
			if !slices.ContainsFunc(n.Brokers, func(b Broker) bool { return b.ID == v.ID }) {
				n.OnlyControllers = append(n.OnlyControllers, v.ID)
			}
		}
	}
	return n, nil
}
