package cli_test

import (
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
)

func TestTopicIsNotUnusedWhileABrokerIsDown(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 3)
	brokers[0].CreateTopics(brokertest.Topic{Name: "orders", Replicas: 3})
	o := newOperator(t, brokers[:1])
	brokers[2].Stop()
	out := o.run(1, "topic", "list", "--unused", "1ms", "-o", "json", "--timeout", "1m")
	o.expect(`"unused": []`, out)
	o.expect("cannot judge 1 topic", out)
}
