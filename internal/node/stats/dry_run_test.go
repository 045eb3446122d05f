package stats

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/config"
)

func newTestDryRun(t *testing.T) (*dryRunLog, *acl.StandardAuthorizer) {
	t.Helper()
	c, err := config.Load(config.Options{SecureListeners: true, Overrides: []string{"barnabas.acl.dry.run=true", "barnabas.anonymous.principal=User:nobody",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"}})
	if err != nil {
		t.Fatal(err)
	}
	return newDryRunLog(c), acl.NewStandardAuthorizer(acl.Options{DryRun: true})
}

func writeBy(user, topic string, host byte) acl.Action {
	return acl.Action{Principal: auth.User(user), Host: netip.AddrFrom4([4]byte{10, 0, 0, host}), Operation: acl.Write, Resource: acl.Topic(topic)}
}

func TestDryRunKeepsADenialUntilAnACLAllowsIt(t *testing.T) {
	run, authorizer := newTestDryRun(t)
	lastWeek := time.Now().AddDate(0, 0, -7)
	for i := range byte(3) {
		run.add(writeBy("nightly", "orders", i), lastWeek)
		run.add(writeBy("nobody", fmt.Sprint("topic-", i), 9), lastWeek)
	}
	run.add(writeBy("nightly", "__consumer_offsets", 1), lastWeek)
	denials := func() (lines []string) {
		for _, part := range run.report(authorizer)[1:] {
			lines = append(lines, fmt.Sprint(part.Denial.Principal, " ", part.Denial.Resource.Name, " ", part.Denial.Advice == ""))
		}
		slices.Sort(lines)
		return lines
	}
	want := []string{"User:nightly __consumer_offsets false", "User:nightly orders true", "User:nobody topic-2 false"}
	if got := denials(); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	authorizer.Swap(acl.NewSnapshot(slices.Values([]acl.Binding{{ResourceType: acl.TopicResource, ResourceName: "orders", PatternType: acl.Literal,
		Principal: "User:nightly", Host: "*", Operation: acl.Write, Permission: acl.Allow}})))
	if got := denials(); !slices.Equal(got, slices.Delete(want, 1, 2)) {
		t.Errorf("with an ACL: %q", got)
	}
}

// Write on any topic allows a producer to get its id, so no ACL for IdempotentWrite is suggested beside it.
func TestDryRunKeepsADeniedProducerIDUntilATopicIsWritable(t *testing.T) {
	run, authorizer := newTestDryRun(t)
	run.add(acl.Action{Principal: auth.User("nightly"), Operation: acl.IdempotentWrite, Resource: acl.Cluster(), API: "InitProducerId"}, time.Now())
	if denials := run.report(authorizer)[1:]; len(denials) != 1 {
		t.Errorf("%d denials without an ACL", len(denials))
	}
	authorizer.Swap(acl.NewSnapshot(slices.Values([]acl.Binding{{ResourceType: acl.TopicResource, ResourceName: "orders", PatternType: acl.Literal,
		Principal: "User:nightly", Host: "*", Operation: acl.Write, Permission: acl.Allow}})))
	if denials := run.report(authorizer)[1:]; len(denials) != 0 {
		t.Errorf("%d denials with Write on a topic", len(denials))
	}
}

func TestFullDryRunSaysSoAndLeavesRoomForOthers(t *testing.T) {
	run, authorizer := newTestDryRun(t)
	for i := range 3 * maxDryRunDenials {
		run.add(writeBy("flood", fmt.Sprint("topic-", i), 1), time.Now())
	}
	run.add(writeBy("billing", "orders", 2), time.Now())
	if parts := run.report(authorizer); !parts[0].State.IsIncomplete || len(parts) != 1+maxDryRunDenials+1 {
		t.Errorf("%d parts, and the state %+v", len(parts), parts[0].State)
	}
}
