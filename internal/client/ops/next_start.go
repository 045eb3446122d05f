package ops

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/metadata"
)

// CheckNextStart makes the node of a verdict read again what its start needs, and adds what it lacks to the reasons. The node
// runs its key command for that. A broker of Apache Kafka or of an earlier version reports nothing.
func (a *Admin) CheckNextStart(ctx context.Context, s *State, v *RestartVerdict) (err error) {
	var problems []string
	right := "DescribeConfigs"
	isInSyncVoter := s.Quorum != nil && slices.ContainsFunc(s.Quorum.Voters, func(voter Voter) bool { return voter.ID == v.Broker && voter.InSync })
	switch {
	case s.IsLive(v.Broker):
		problems, err = a.askBrokerForStartProblems(ctx, s.Broker(v.Broker))
	case s.Broker(v.Broker) == nil && isInSyncVoter:
		right = "Alter and DescribeConfigs"
		problems, err = a.askControllerForStartProblems(ctx, v.Broker)
	}
	if errors.Is(err, kerr.ClusterAuthorizationFailed) {
		v.Unchecked = "whether it could start again was not checked: that needs " + right + " on the cluster"
		return nil
	}
	if err != nil {
		return wrapError(err, "cannot check whether node %d could start again", v.Broker)
	}
	v.Reasons = append(v.Reasons, problems...)
	v.CanRestart = len(v.Reasons) == 0
	return nil
}

func (a *Admin) askBrokerForStartProblems(ctx context.Context, b *Broker) (problems []string, err error) {
	broker := a.Cluster().At(b.Address)
	next, err := adminapi.CheckNextStart.Call(ctx, broker, adminapi.None{})
	if errors.Is(err, adminapi.ErrNotSupported) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	open, err := adminapi.Incidents.All(ctx, broker, adminapi.None{})
	for _, i := range open {
		if i.Kind == incident.KindStart {
			problems = append(problems, i.Text()+"; "+i.Advice)
		}
	}
	return append(problems, next.CutOff...), err
}

// askControllerForStartProblems asks through a broker, because tools do not reach a node that is only a controller.
func (a *Admin) askControllerForStartProblems(ctx context.Context, id int32) ([]string, error) {
	status, err := a.KeyStatus(ctx)
	if errors.Is(err, adminapi.ErrNotSupported) || errors.Is(err, kerr.InvalidConfig) { // the controllers are Apache Kafka's
		return nil, nil
	}
	i := slices.IndexFunc(status.Nodes, func(n metadata.NodeKeys) bool { return n.Node == id })
	switch {
	case err != nil || i < 0:
		return nil, err
	case status.Nodes[i].Problem == metadata.NoResponse:
		return []string{"it does not say whether it could start again"}, nil
	}
	return status.Nodes[i].StartProblems, nil
}
