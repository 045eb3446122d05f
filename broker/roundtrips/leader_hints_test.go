package roundtrips

import (
	"reflect"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/internal/testkit/sweep"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Each API that can name a node gets requests for partitions with and without a leader, in each version. The test fails for a field
// that no response has shown, so a new one needs its request in hintRequests.
func TestResponsesNameOnlyRealLeaders(t *testing.T) {
	inCluster(t, func(c *cluster) {
		down := c.otherThanController()
		here, leaderless := c.createTopic("here", [][]int32{{1}}), c.createTopic("leaderless", [][]int32{{down}})
		leaders := map[*metadata.Topic]int32{here: 1, leaderless: -1, {Name: "missing!", ID: protocol.UUID{9}}: -1,
			c.createTopic("stateless", [][]int32{{1}}): 1, c.createTopic("elsewhere", [][]int32{{5 - down}}): 5 - down}
		s := c.newShareConsumer(here)
		defer c.silence(down)()
		c.awaitLeader(leaderless.Name, metadata.NoLeader)

		seen := map[string]bool{}
		check := func(req kmsg.Request, topic *metadata.Topic) {
			sweep.EachNode(s.Call(req), func(field string, id int32) {
				seen[field] = true
				isReal := id >= 1 && id <= 3
				if strings.Contains(field, "TopicPartition") {
					isReal = id == leaders[topic]
				}
				if id != -1 && !isReal {
					c.t.Errorf("%s is %d in v%d for topic %s", field, id, req.GetVersion(), topic.Name)
				}
			})
		}
		for _, api := range s.call(kmsg.NewPtrApiVersionsRequest()).(*kmsg.ApiVersionsResponse).ApiKeys {
			fields := sweep.NodeFields(reflect.TypeOf(protocol.RequestForKey(api.ApiKey).ResponseKind()))
			if len(fields) == 0 {
				continue
			}
			for version := api.MinVersion; version <= api.MaxVersion; version++ {
				for topic := range leaders {
					for _, req := range c.hintRequests(api.ApiKey, version, topic, s.group) {
						check(req, topic)
					}
				}
			}
			if api.ApiKey == protocol.KeyDescribeQuorum {
				quorum := &metadata.Topic{Name: "__cluster_metadata"}
				leaders[quorum] = c.nodes[1].Store().Image().ControllerID()
				check(sweep.Request(api.ApiKey, api.MaxVersion, quorum.Name), quorum)
				delete(leaders, quorum)
			}
			for _, field := range fields {
				if !seen[field] {
					c.t.Errorf("no response has %s", field)
				}
			}
		}
	})
}

// hintRequests returns requests about partition 0 of a topic. Their acknowledgements fail, because nothing has been acquired.
func (c *cluster) hintRequests(key, version int16, topic *metadata.Topic, group string) []kmsg.Request {
	open := &kmsg.ShareFetchRequest{Version: version, GroupID: &group, MemberID: new(memberID), MaxBytes: 1000, MaxRecords: 1,
		Topics: []kmsg.ShareFetchRequestTopic{{TopicID: topic.ID, Partitions: []kmsg.ShareFetchRequestTopicPartition{{}}}}}
	req := sweep.Request(key, version, topic.Name)
	req.SetVersion(version)
	switch r := req.(type) {
	case *kmsg.ProduceRequest:
		r.Topics[0].TopicID, r.Topics[0].Partitions[0].Records = topic.ID, fixture.OneRecord(c.t, "k", "v")
	case *kmsg.FetchRequest:
		r.Topics[0].TopicID, r.ClusterID = topic.ID, nil
	case *kmsg.FindCoordinatorRequest:
		invalid := *r
		invalid.CoordinatorType = 9
		return []kmsg.Request{r, &invalid}
	case *kmsg.DescribeClusterRequest:
		return []kmsg.Request{r, &kmsg.DescribeClusterRequest{Version: version, EndpointType: 9}}
	case *kmsg.ShareFetchRequest:
		r.GroupID, r.MemberID, r.ShareSessionEpoch, r.Topics[0].TopicID = &group, open.MemberID, 1, topic.ID
		r.Topics[0].Partitions[0].AcknowledgementBatches[0].LastOffset = 1000
		return []kmsg.Request{open, r}
	case *kmsg.ShareAcknowledgeRequest:
		r.GroupID, r.MemberID, r.ShareSessionEpoch, r.Topics[0].TopicID = &group, open.MemberID, 1, topic.ID
		r.Topics[0].Partitions[0].AcknowledgementBatches[0].LastOffset = 1000
		return []kmsg.Request{open, r}
	}
	return []kmsg.Request{req}
}
