package ops

import (
	"context"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
)

// DescribeGroupsBeyond returns the lines of a plan on the groups that a step lowers, and on the members that must stop. A broker that
// fails gives a warning, because the step itself covers all groups.
func DescribeGroupsBeyond(ctx context.Context, client Client, question adminapi.GroupsQuestion) (lines []string) {
	const warning = "warning: the plan may lack groups that are lowered: "
	if len(question.Ends) == 0 {
		return nil
	}
	brokers, err := BrokerIDs(ctx, client)
	if err != nil {
		return []string{warning + err.Error()}
	}
	reports, unreported := CollectReports(ctx, client, brokers, adminapi.GroupsBeyondEnds.All, question)
	for _, notes := range reports {
		for _, n := range notes {
			lines = append(lines, n.Text)
		}
	}
	if err := unreported.Err(); err != nil {
		lines = append(lines, warning+err.Error())
	}
	slices.Sort(lines)
	return lines
}
