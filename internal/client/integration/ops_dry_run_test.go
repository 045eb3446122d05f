package integration

import (
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// An empty suggestion tells the operator to enforce the ACLs, so it must cover the clients of all brokers.
func TestNoSuggestionOfACLsWhileABrokerIsDown(t *testing.T) {
	brokers := brokertest.StartCluster(t, 3, secured[0], secured[1], "barnabas.acl.dry.run=true")
	brokers[2].Stop()
	first := newClient(t, brokers[0]).SeedBrokers()[0]
	testkit.Eventually(t, "the broker is left out of the metadata", func() bool {
		m, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), first)
		return err == nil && len(m.Brokers) == 2
	})
	wantText(t, barnabas(t, brokers[0], 1, "acl", "suggest"), "no report from broker 3")
}
