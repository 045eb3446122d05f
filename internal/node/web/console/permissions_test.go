package console

import (
	"context"
	"crypto/sha256"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/brokertest"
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
	for _, isAllowed := range []bool{false, true} {
		// The broker allows everything, so only the console's own check can keep the sizes back.
		authorizer := acl.NewStandardAuthorizer(acl.Options{AllowEveryoneIfNoACLFound: isAllowed})
		authorizer.Swap(acl.NewSnapshot(slices.Values([]acl.Binding{})))
		client, err := kgo.NewClient(kgo.SeedBrokers(b.Address()))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(client.Close)
		v := &pageRequest{cluster: &cluster{ctx: t.Context(), conns: map[int32]*brokerConn{},
			who: &request.Caller{Context: &request.Context{Access: authorizer}, Principal: auth.User("bob")},
			options: &Options{Connect: func(context.Context, *request.Caller, int32) (Conn, error) {
				return seedConn{client.SeedBrokers()[0]}, nil
			}}}}
		rows := []reassignmentRow{{TopicPartition: protocol.TopicPartition{Topic: "orders"}}}
		if err := v.fillReassignmentSizes(rows); isDenied(err) == isAllowed || (rows[0].Size() > 0) != isAllowed {
			t.Errorf("allowed: %t; the size is %d, %v", isAllowed, rows[0].Size(), err)
		}
	}
}

// seedConn is a [Conn] to the one broker of a client, which the test closes.
type seedConn struct{ *kgo.Broker }

func (seedConn) Close() error { return nil }
