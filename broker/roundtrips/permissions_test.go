package roundtrips

import (
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/metadata"
)

// The check of an offset asks the partition's leader, and can lower the offset. A client that is denied the group or the topic must
// cause neither, and must not learn from a wait that the group has an offset there.
func TestDeniedOffsetFetchChecksNoOffset(t *testing.T) {
	settings := []string{syncing, fixture.AuthorizerOption, "allow.everyone.if.no.acl.found=true", "barnabas.cluster.secret=the secret of the cluster of a test"}
	inClusterWith(t, settings, func(c *cluster) {
		hidden, open := c.createUnsynced("hidden", [][]int32{{2, 3}}), c.createUnsynced("open", [][]int32{{2, 3}})
		c.appendRecords(hidden, 10)
		c.appendRecords(open, 10)
		ofHidden, hiddenGroup, openGroup := c.commitAt(1, hidden, 10), c.commitAt(1, open, 10), c.commitAt(1, open, 10)
		for _, resource := range []acl.Resource{acl.Topic(hidden.Name), acl.Group(hiddenGroup)} {
			errs, err := c.nodes[1].Store().CreateACLs(c.t.Context(), []metadata.ACL{{ResourceType: resource.Type, ResourceName: resource.Name,
				PatternType: acl.Literal, Principal: "User:ANONYMOUS", Host: "*", Operation: acl.Describe, Permission: acl.Deny}})
			if err != nil || errs[0] != nil {
				c.t.Fatal(err, errs)
			}
		}
		c.settle()
		c.syncDisks()
		c.cutPower()
		c.reassign(metadata.OffsetsTopic, 1)

		questions := c.countQuestionsAboutOffsets()
		for _, tt := range []struct {
			what, group string
			topic       *metadata.Topic
			questions   int64
		}{{"a hidden topic", ofHidden, hidden, 0}, {"a hidden group", hiddenGroup, open, 0}, {"no denial", openGroup, open, 1}} {
			c.dialCoordinator(tt.group).Call(offsetFetchOf(tt.group, tt.topic))
			c.settle()
			if got := questions.Swap(0); got != tt.questions {
				c.t.Errorf("%s: the coordinator has asked the leader %d times, want %d", tt.what, got, tt.questions)
			}
		}
	})
}
