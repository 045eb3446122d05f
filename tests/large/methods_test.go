//go:build peers

package large

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
	"github.com/barnabas-broker/barnabas/metadata"
)

// call is a method that the test calls at each broker. The checks get the responses of all brokers, as JSON.
type call struct {
	method *adminapi.Info
	send   func(context.Context, kmsg.Requestor) (any, error)
	checks []check
}

func single[In, Out any](m adminapi.Method[In, Out], in In, checks ...check) call {
	return call{method: m.Info, send: func(ctx context.Context, b kmsg.Requestor) (any, error) { return m.Call(ctx, b, in) }, checks: checks}
}

func paged[In, Item any](m adminapi.Paged[In, Item], in In, checks ...check) call {
	return call{method: m.Info(), send: func(ctx context.Context, b kmsg.Requestor) (any, error) { return m.All(ctx, b, in) }, checks: checks}
}

// forTopics calls a method as often as it takes to name all topics.
func forTopics[Out any](m adminapi.Method[adminapi.Topics, Out], topics []string, checks ...check) call {
	send := func(ctx context.Context, b kmsg.Requestor) (any, error) {
		var responses []Out
		for part := range slices.Chunk(topics, adminapi.MaxTopics) {
			response, err := m.Call(ctx, b, adminapi.Topics{Names: part})
			if err != nil {
				return nil, err
			}
			responses = append(responses, response)
		}
		return responses, nil
	}
	return call{method: m.Info, send: send, checks: checks}
}

// mirrorStep calls a step for all topics of a family, in their present state.
func mirrorStep(m adminapi.Method[mirrorapi.Topics, mirrorapi.Report], topics family, checks ...check) call {
	send := func(ctx context.Context, b kmsg.Requestor) (any, error) {
		parts, err := adminapi.ListMirror.All(ctx, b, mirrorapi.Name{Mirror: mirrorName})
		if err != nil {
			return nil, err
		}
		in := mirrorapi.Topics{Mirror: mirrorName}
		for _, part := range parts {
			if topic := part.Topic; topic != nil && strings.HasPrefix(topic.Name, topics.prefix) {
				in.Topics = append(in.Topics, metadata.MirrorTopicChange{Name: topic.Name, Version: topic.Version})
			}
		}
		return m.Call(ctx, b, in)
	}
	return call{method: m.Info, send: send, checks: checks}
}

// firstOffsets names offset 0 of as many topics as fit into a request.
func (c *fixture) firstOffsets() (in adminapi.LogOffsets) {
	in.Offsets = make([]adminapi.LogOffset, min(c.topics.count, adminapi.MaxLogOffsets))
	for i := range in.Offsets {
		in.Offsets[i].Topic = c.topics.name(i)
	}
	return in
}

// calls has the methods that change nothing.
func (c *fixture) calls() []call {
	none, mirror := adminapi.None{}, mirrorapi.Name{Mirror: mirrorName}
	const ledPartition = `"highWatermark"`
	mirroredPartitions := c.mirrored.count * c.partitionsEach
	wholeMirror := []check{all(c.mirrored, c.failed, c.mirroredGroups), times(ledPartition, mirroredPartitions+c.failed.count)}
	second := mirrorapi.Definition{Mirror: metadata.Mirror{Name: "second", From: c.sourceAddress,
		Topics: []string{c.unmirrored.prefix + "*"}, ReplicationFactor: -1, RefreshMs: time.Minute.Milliseconds()}}
	return []call{
		paged(adminapi.Incidents, none, all(c.failed)),
		paged(adminapi.Notices, incident.Subject{Topic: c.topics.name(0)}),
		single(adminapi.CheckNextStart, none),
		single(adminapi.CanTakeOver, none),
		single(adminapi.WaitingDeletions, none),
		single(adminapi.UnappliedBrokers, none),
		paged(adminapi.DryRunDenials, none),
		single(adminapi.Latency, none, times(`"windowMs"`, brokerCount)),
		single(adminapi.HiddenSettings, none),
		single(adminapi.CompareSettings, nil),
		single(adminapi.TenantBytes, none, times(c.topics.prefix, brokerCount)),
		single(adminapi.OthersTenantBytes, adminapi.TenantsAsker{Broker: -1}, times(c.topics.prefix, brokerCount)),
		forTopics(adminapi.RemoteSummaries, c.topics.names(), times(c.topics.prefix, brokerCount*c.tiered)),
		single(adminapi.RemoteStatus, none, times(`"owned"`, brokerCount)),
		paged(adminapi.RemoteLosses, none),
		paged(adminapi.PurgeableTopics, adminapi.DeletedTopicsQuestion{}),
		paged(adminapi.DeletedTopics, adminapi.DeletedTopicsQuestion{}),
		single(adminapi.AllKeptLogs, adminapi.DeletedTopicsQuestion{}),
		forTopics(adminapi.UsersOfTopics, c.topics.names()),
		paged(adminapi.Clients, none, has("requestsPerSecond")),
		forTopics(adminapi.TopicTraffic, c.topics.names(), each(c.topics, brokerCount)),
		single(adminapi.ClientEvidence, []trafficapi.Question{{TransactionalPrefix: "t"}}),
		single(adminapi.SecurityFacts, none, has("CLIENTS")),
		single(adminapi.CheckNames, facts.NameQuestion{Principals: []string{"Group:absent"}}, has("Group:absent")),
		paged(adminapi.UnusedACLs, none, each(c.principals, brokerCount*aclsEach)),
		paged(adminapi.Passwords, none, each(c.principals.first(c.users), brokerCount)),
		paged(adminapi.UserUses, none, each(c.principals.first(c.users), brokerCount)),
		single(adminapi.KeyStatus, none),
		single(adminapi.LagSeconds, c.firstOffsets(), has(`[\[,][1-9]`)),
		paged(adminapi.MirrorStatus, none, wholeMirror...),
		paged(adminapi.ListMirror, mirror, wholeMirror...),
		forTopics(adminapi.MirrorTopicStates, slices.Concat(c.topics.names(), c.mirrored.names()), each(c.mirrored, brokerCount)),
		paged(adminapi.CheckMirror, second, each(c.unmirrored, brokerCount)),
		single(adminapi.ProbeMirror, mirror, times("true", brokerCount)),
		single(adminapi.MirrorOffsetsAge, mirror, times(`"ageMs"`, brokerCount)),
		paged(adminapi.InspectMirrorGroups, mirrorapi.Topics{Mirror: mirrorName}, each(c.mirroredGroups, 1)),
		paged(adminapi.CompareMirrorSites, mirrorapi.Comparison{Mirror: mirrorName}, each(c.failed, brokerCount)),
		mirrorStep(adminapi.InspectMirror, c.mirrored, times(ledPartition, mirroredPartitions)),
		mirrorStep(adminapi.CompareMirror, c.mirrored, times(ledPartition, mirroredPartitions)),
		mirrorStep(adminapi.PlanMirrorTruncations, c.failed, times(ledPartition, c.failed.count)),
	}
}

func (c *fixture) callMethods(t *testing.T) {
	client := c.connect(t, adminapi.ClientOption())
	for _, call := range c.calls() {
		t.Run(call.method.Name, func(t *testing.T) {
			began, before := time.Now(), c.cpuTime()
			var responses []any
			for id := 1; id <= brokerCount; id++ {
				response, err := call.send(t.Context(), client.Broker(id))
				must(t, err)
				responses = append(responses, response)
			}
			text, err := json.Marshal(responses)
			must(t, err)
			t.Logf("%d bytes in %.1f s; CPU time: brokers %v", len(text), time.Since(began).Seconds(), c.cpuTime()-before)
			c.keep(t, text)
			if err := checkAll(text, call.checks); err != nil {
				t.Errorf("%v\nthe responses begin with\n%s", err, excerpt(text))
			}
		})
	}
}

// checkMethodsWereCalled fails for each method that is not in calls, and that no command has called either. The audit logs
// show what the commands have called.
func (c *fixture) checkMethodsWereCalled(t *testing.T) {
	var audited []byte
	for id := 1; id <= brokerCount; id++ {
		entries, err := os.ReadFile(c.path(fmt.Sprintf("audit-%d.log", id)))
		must(t, err)
		audited = append(audited, entries...)
	}
	var existing, tested []string
	for _, method := range adminapi.Methods() {
		existing = append(existing, method.Name)
		if has(`"%s[" ]`, regexp.QuoteMeta(method.Name))(audited) == nil {
			tested = append(tested, method.Name)
		}
	}
	for _, call := range c.calls() {
		tested = append(tested, call.method.Name)
	}
	checkCoverage(t, existing, tested, map[string]string{
		adminapi.Statistics.Name:                "only the console may call it, and its pages do",
		adminapi.AcceptRemoteLoss.Name:          "it only writes, one range of offsets",
		adminapi.ListDamage.Info().Name:         "`topic accept-loss` calls it",
		adminapi.InspectLoss.Name:               "it reads one partition",
		adminapi.AcceptLoss.Name:                "it only writes, one range of offsets",
		adminapi.FailMirrorTopics.Name:          "it only writes, for topics with stale keys, and as mirror.drain does",
		adminapi.UndeleteTopic.Name:             "it reads one topic; TestUndelete has a wide one",
		adminapi.KeptPositions.Info().Name:      "it reads one topic",
		adminapi.LowerKeptPositions.Name:        "only brokers may call it, for one topic",
		adminapi.GroupsBeyondEnds.Info().Name:   "the plans of `mirror failover` and `mirror undo` call it",
		adminapi.UndeleteRecords.Name:           "it reads one topic",
		adminapi.PurgeTopic.Name:                "it only writes, one topic",
		adminapi.KeptLogs.Name:                  "only brokers may call it, for one topic",
		adminapi.Backlogs.Name:                  "only brokers may call it, for at most 128 offsets",
		adminapi.DescribeGroupActivity.Name:     "it reads one group, and `group describe` calls it for each",
		adminapi.GroupChanges.Name:              "it reads one group, and `group describe` calls it for each",
		adminapi.ScanAudit.Name:                 "it has pages of its own, and `audit search` reads them all",
		adminapi.ListUnwrittenAudit.Info().Name: "`audit search` calls it",
		adminapi.AuditTopicState.Name:           "it reads one topic",
		adminapi.PasswordSalts.Name:             "it reads one user",
		adminapi.ChangePassword.Name:            "it only writes, one user",
		adminapi.ExpireOldPassword.Name:         "it only writes, one user",
		adminapi.UserTokens.Info().Name:         "it reads one user",
		adminapi.ExpireToken.Name:               "it only writes, one token",
		adminapi.MirrorPeerOffsetsAge.Name:      "only brokers may call it, and the mirror's do",
		adminapi.MirrorPeerSkips.Info().Name:    "only brokers may call it, and the mirror's do",
		adminapi.ReadCopy.Name:                  "only brokers may call it, for one partition",
		adminapi.DescribeCompaction.Name:        "only brokers may call it, for at most 500 partitions",
		adminapi.Multiplex.Name:                 "only brokers may call it, and its response is empty",
		adminapi.OpenReplicaStream.Name:         "only brokers may call it, and each follower does",
		adminapi.RestoreMirrorWrites.Name:       "it only writes, and needs a source with ACLs",
	})
}
