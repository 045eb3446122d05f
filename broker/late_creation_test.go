package broker_test

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// absentController is a store that knows no controller. Each creation of topics waits for an outcome from the test.
type absentController struct {
	metadata.Store
	outcomes  chan error // nil lets the creation go on
	creations atomic.Int32
}

func (*absentController) KnowsLeader() bool { return false }

func (s *absentController) CreateTopics(ctx context.Context, c metadata.CreateTopics) ([]metadata.CreateTopicResult, error) {
	s.creations.Add(1)
	select {
	case err := <-s.outcomes:
		if err != nil {
			return nil, err
		}
	case <-ctx.Done():
	}
	return s.Store.CreateTopics(ctx, c)
}

func startWithoutController(t *testing.T, options ...string) (*absentController, *fixture.Wire) {
	store := &absentController{outcomes: make(chan error)}
	b, err := fixture.StartWith(t, nil, func(s metadata.Store) metadata.Store {
		store.Store = s
		return store
	}, options...)
	if err != nil {
		t.Fatal(err)
	}
	return store, fixture.DialAddress(t, b.Listeners()[0].Address)
}

func askToCreate(w *fixture.Wire, topic string) protocol.ErrorCode {
	req := &kmsg.MetadataRequest{Version: 9, AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}
	return protocol.ErrorCode(w.Call(req).(*kmsg.MetadataResponse).Topics[0].ErrorCode)
}

// After a timeout the controller may still create the topic, so that counts too.
func TestCreationAfterTheResponseIsAuditedAndCharged(t *testing.T) {
	for want, outcome := range map[audit.Outcome]error{audit.Succeeded: nil, audit.Failed: protocol.ErrRequestTimedOut} {
		path := filepath.Join(t.TempDir(), "audit.log")
		store, w := startWithoutController(t, "barnabas.audit.log.file="+path, "num.partitions=3")
		quota := metadata.QuotaAlteration{Entity: []metadata.QuotaComponent{{Type: "client-id"}},
			Changes: []metadata.QuotaChange{{Key: "controller_mutation_rate", Value: 0.001}}}
		if _, err := store.AlterClientQuotas(t.Context(), []metadata.QuotaAlteration{quota}, false); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if code := askToCreate(w, "late"); code != protocol.ErrLeaderNotAvailable {
				t.Errorf("during the creation: %v", code)
			}
		}
		w.Call(&kmsg.ApiVersionsRequest{}) // reuses the struct of the request
		store.outcomes <- outcome
		testkit.Eventually(t, "the audit entry", func() bool {
			return slices.ContainsFunc(fixture.AuditEvents(t, path), func(e audit.Event) bool {
				return e.API == "Metadata" && e.Outcome == want && e.ClientID == "test" && e.Changes[0].Resource == "Topic:late"
			})
		})
		if code := askToCreate(w, "other"); code != protocol.ErrUnknownTopicOrPartition || store.creations.Load() != 1 {
			t.Errorf("above the quota: %v, after %d creations", code, store.creations.Load())
		}
	}
}

func TestFindCoordinatorDoesNotWaitForAnAbsentController(t *testing.T) {
	store, w := startWithoutController(t, "offsets.topic.num.partitions=1")
	find := func() protocol.ErrorCode {
		return protocol.ErrorCode(w.Call(&kmsg.FindCoordinatorRequest{CoordinatorKey: "g"}).(*kmsg.FindCoordinatorResponse).ErrorCode)
	}
	if code := find(); code != protocol.ErrCoordinatorNotAvailable {
		t.Errorf("during the creation: %v", code)
	}
	store.outcomes <- nil
	testkit.Eventually(t, "a coordinator", func() bool { return find() == protocol.None })
}

func TestClientLeavesBoundedCreationsBehind(t *testing.T) {
	store, w := startWithoutController(t)
	for i := range 1500 {
		askToCreate(w, fmt.Sprint("topic-", i))
	}
	if n := store.creations.Load(); n > 1000 {
		t.Errorf("%d creations are under way", n)
	}
}

func TestClientThatFillsThePendingCreationsLeavesRoomForOthers(t *testing.T) {
	store, w := startWithoutController(t)
	req := &kmsg.MetadataRequest{Version: 9, AllowAutoTopicCreation: true}
	for i := range 21_000 {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: new(fmt.Sprint("topic-", i))})
	}
	w.Call(req)
	w.Call(&kmsg.FindCoordinatorRequest{CoordinatorKey: "g"})
	testkit.Eventually(t, "the creation of the internal topic", func() bool { return store.creations.Load() == 2 })
	for range 2 { // otherwise the store would create all these topics when the test ends
		store.outcomes <- protocol.ErrNotController
	}
}

func TestStreamsHeartbeatCreatesItsTopicsInTheBackground(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	store, w := startWithoutController(t, "barnabas.audit.log.file="+path, "offsets.topic.num.partitions=1", "group.streams.initial.rebalance.delay.ms=0")
	askToCreate(w, "input")
	store.outcomes <- nil
	findCoordinator := func() bool {
		return w.Call(&kmsg.FindCoordinatorRequest{CoordinatorKey: "app"}).(*kmsg.FindCoordinatorResponse).ErrorCode == 0
	}
	findCoordinator()
	store.outcomes <- nil
	testkit.Eventually(t, "a coordinator", findCoordinator)

	// The response comes although the creation is still waiting for the controller.
	testkit.Eventually(t, "the creation to begin", func() bool {
		w.Call(fixture.JoinStreams("app", "input", "app-changelog"))
		return store.creations.Load() == 3
	})
	store.outcomes <- protocol.ErrRequestTimedOut
	testkit.Eventually(t, "the audit entry", func() bool {
		return slices.ContainsFunc(fixture.AuditEvents(t, path), func(e audit.Event) bool {
			return e.API == "StreamsGroupHeartbeat" && e.Outcome == audit.Failed && e.Changes[0].Resource == "Topic:app-changelog"
		})
	})
}
