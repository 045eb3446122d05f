package broker_test

import (
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A broker may learn of a new topic after a consumer has already asked for the topic id.
func TestAFetchWaitsForATopicThatWasUnknownWhenItsSessionBegan(t *testing.T) {
	b := brokertest.Start(t)
	id := fixture.NewTopic(t, b, "late")
	reads, writes := fixture.Dial(t, b), fixture.Dial(t, b)
	session := reads.Call(fixture.FetchVersion(13, "", id)).(*kmsg.FetchResponse).SessionID
	inspect.Broker(b).ForgetFetchedNames()
	next := fixture.FetchVersion(13, "", id)
	next.SessionID, next.SessionEpoch, next.Topics, next.MaxWaitMillis = session, 1, nil, 3_600_000
	before := inspect.Broker(b).Sockets.Metrics.APIs[protocol.KeyFetch].Requests()
	reads.Send(next)
	testkit.Eventually(t, "the fetch to arrive", func() bool { return inspect.Broker(b).Sockets.Metrics.APIs[protocol.KeyFetch].Requests() > before })
	writes.ProduceTo("late", 1)
	if _, _, err := reads.Receive(); err != nil {
		t.Errorf("no response though there is a record: %v", err)
	}
}
