package cli

import (
	"context"
	"maps"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// quorumMember is one row of `cluster quorum`.
type quorumMember struct {
	ID     int32  `json:"id"`
	Role   string `json:"role"`             // leader, voter or observer
	InSync *bool  `json:"inSync,omitempty"` // nil for an observer, and while there is no leader
}

func clusterQuorumCommand() *command {
	return &command{
		name: "quorum", summary: "Show the nodes that keep the metadata, and which of them leads", controllers: true,
		detail: `
With --bootstrap-controller it needs no broker. The exit code is 1 if the quorum has no leader.`,
		runConnected: func(ctx context.Context, a *admin, _ []string) error {
			q, err := a.Cluster().Quorum(ctx)
			if err != nil {
				return err
			}
			if q == nil {
				return &session.Failure{What: "the cluster has no quorum of its own: its metadata is in ZooKeeper"}
			}
			members := quorumMembers(q)
			t := newTable(">NODE", "ROLE", "IN SYNC")
			for _, m := range members {
				inSync := "-"
				if m.InSync != nil {
					inSync = map[bool]string{true: "yes", false: "no"}[*m.InSync]
				}
				t.addRow(formatNumber(m.ID), m.Role, inSync)
			}
			if err := a.show(members, t.writeTo); err != nil || q.Leader >= 0 {
				return err
			}
			return &session.Failure{What: "the metadata quorum has no leader", Advice: "A majority of the voters must run and reach each other."}
		},
	}
}

// quorumMembers returns the voters, and then the observers.
func quorumMembers(q *ops.Quorum) []quorumMember {
	members := []quorumMember{}
	for _, v := range q.Voters {
		m := quorumMember{ID: v.ID, Role: "voter"}
		if v.ID == q.Leader {
			m.Role = "leader"
		}
		if q.Leader >= 0 {
			m.InSync = new(v.InSync)
		}
		members = append(members, m)
	}
	slices.SortFunc(members, func(a, b quorumMember) int { return int(a.ID) - int(b.ID) })
	for _, id := range slices.Sorted(maps.Keys(q.Observers)) {
		members = append(members, quorumMember{ID: id, Role: "observer"})
	}
	return members
}
