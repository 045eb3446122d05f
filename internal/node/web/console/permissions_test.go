package console

import (
	"context"
	"crypto/sha256"
	"errors"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestPreviewIsConfirmedOnlyByItsPrincipal(t *testing.T) {
	var previews openPreviews
	digest := sha256.Sum256([]byte("records"))
	token := previews.add(auth.User("alice"), digest)
	if got, isOpen := previews.take(auth.User("bob"), token); isOpen || got == digest {
		t.Error("another principal has taken the preview")
	}
	if got, isOpen := previews.take(auth.User("alice"), token); !isOpen || got != digest {
		t.Error("its own principal cannot take the preview")
	}
}

// The page of reassignments needs Describe on the cluster for its list. If the person loses that permission before the page asks
// for the sizes, they are left out as any optional part is: without a request, which the broker would record as a denial.
func TestSizesOfReassignmentsAreAskedOnlyWithPermission(t *testing.T) {
	b := brokertest.Start(t)
	b.CreateTopics(brokertest.Topic{Name: "orders", Partitions: 1, Records: []brokertest.Record{{Value: []byte("one")}}})
	for _, grants := range [][]deniedError{nil, {{acl.Describe, acl.Cluster()}}} {
		// The broker allows everything, so only the console's own check can keep the sizes back.
		v, isAllowed := pageOfBob(t, grants...), grants != nil
		client, err := kgo.NewClient(kgo.SeedBrokers(b.Address()))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(client.Close)
		v.options.Connect = func(context.Context, *request.Caller, int32) (Conn, error) {
			return seedConn{client.SeedBrokers()[0]}, nil
		}
		rows := []reassignmentRow{{TopicPartition: protocol.TopicPartition{Topic: "orders"}}}
		if err := v.fillReassignmentSizes(rows); isDenied(err) == isAllowed || (rows[0].Size() > 0) != isAllowed {
			t.Errorf("allowed: %t; the size is %d, %v", isAllowed, rows[0].Size(), err)
		}
	}
}

// A list of partitions leaves out which ones are being reassigned, and does not ask, if the person lacks Describe on the cluster.
func TestReassignmentsOfPartitionsAreAskedOnlyWithPermission(t *testing.T) {
	for _, grants := range [][]deniedError{nil, {{acl.Describe, acl.Cluster()}}} {
		v, hasAsked := pageOfBob(t, grants...), false
		v.options.IsQuorumLost = func() bool { // the last step before the request, which it then prevents
			hasAsked = true
			return true
		}
		v.movingTest()("orders", 0)
		if hasAsked != (grants != nil) {
			t.Errorf("with %v, the page has asked: %t", grants, hasAsked)
		}
	}
}

// A plan reads before it changes anything. The broker's error does not say which permission is missing.
func TestRejectedPlanNamesTheFirstMissingPermission(t *testing.T) {
	orders, cluster := acl.Topic("orders"), acl.Cluster()
	for _, needs := range []deniedError{{acl.Alter, orders}, {acl.Delete, orders}, {acl.AlterConfigs, orders}, {acl.Alter, cluster}, {acl.AlterConfigs, cluster}} {
		// Alter and Delete imply Describe, and AlterConfigs implies DescribeConfigs.
		missing := deniedError{acl.DescribeConfigs, needs.resource}
		if needs.operation == acl.AlterConfigs {
			missing.operation = acl.Describe
		}
		change := &plannedChange{needs: needs, plan: func(context.Context, ops.Client) (*ops.Plan, error) {
			return nil, &ops.Error{Op: "cannot plan", Err: kerr.TopicAuthorizationFailed}
		}}
		for want, v := range map[deniedError]*pageRequest{needs: pageOfBob(t), missing: pageOfBob(t, needs)} {
			if got, _ := errors.AsType[*deniedError](v.runPlan(change)); got == nil || *got != want {
				t.Errorf("a change that needs %v: the page names %v, want %v", needs, got, want)
			}
		}
	}
}

// pageOfBob returns a request of a person who has only these permissions.
func pageOfBob(t *testing.T, grants ...deniedError) *pageRequest {
	var all []acl.Binding
	for _, g := range grants {
		all = append(all, acl.Binding{ResourceType: g.resource.Type, ResourceName: g.resource.Name, PatternType: acl.Literal,
			Principal: "User:bob", Host: "*", Operation: g.operation, Permission: acl.Allow})
	}
	authorizer := acl.NewStandardAuthorizer(acl.Options{})
	authorizer.Swap(acl.NewSnapshot(slices.Values(all)))
	return &pageRequest{cluster: &cluster{ctx: t.Context(), conns: map[int32]*brokerConn{}, options: &Options{},
		who: &request.Caller{Context: &request.Context{Access: authorizer}, Principal: auth.User("bob")}}}
}

// seedConn is a [Conn] to the one broker of a client, which the test closes.
type seedConn struct{ *kgo.Broker }

func (seedConn) Close() error { return nil }
