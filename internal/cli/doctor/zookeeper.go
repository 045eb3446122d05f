package doctor

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/node/health"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/zkstore"
)

// checkZooKeeper logs in to ZooKeeper as the broker would, and reads the permissions of all znodes.
func (x *examination) checkZooKeeper(ctx context.Context) {
	const area = "zookeeper"
	settings := x.c.Broker().ZooKeeper
	if x.start.Store != metadata.StoreZooKeeper {
		return
	}
	if x.o.Offline || len(x.start.Rejections) > 0 {
		x.add(area, Skipped, "", "the login to ZooKeeper and the permissions of the znodes were not checked")
		return
	}
	sentence := func(advice string) string { return strings.ToUpper(advice[:1]) + advice[1:] + "." }
	survey, err := node.SurveyZnodes(ctx, x.c)
	switch {
	case errors.Is(err, zkstore.ErrNoCluster):
		x.add(area, OK, "", "ZooKeeper responds, and a start would create a new cluster at %s", settings.Connect)
		survey = new(zkstore.ZnodeSurvey)
	case err != nil:
		advice := cmp.Or(node.ZooKeeperAdvice(err), "check that ZooKeeper runs, and check zookeeper.connect, zookeeper.ssl.* and KAFKA_OPTS")
		x.add(area, Problem, sentence(advice), "%v", err)
		return
	case len(survey.Denied) > 0:
		x.add(area, Problem, sentence(node.ZnodePermissionAdvice), "this broker lacks the permission for znodes, such as %q", survey.Denied[0])
	}
	switch {
	case len(survey.Open) > 0:
		status := Warning
		if settings.SetACL {
			status = Problem
		}
		x.add(area, status, sentence(health.ProtectZnodesAdvice), "%d of %d znodes are open to every client of ZooKeeper, such as %q",
			len(survey.Open), survey.Total, survey.Open[:min(3, len(survey.Open))])
	case !settings.SetACL:
		x.add(area, Warning, sentence(health.ProtectZnodesAdvice), "new %v", &zkstore.OpenZnodesError{})
	case survey.Total > 0 && len(survey.Denied) == 0:
		x.add(area, OK, "", "all %d znodes are protected", survey.Total)
	}
}
