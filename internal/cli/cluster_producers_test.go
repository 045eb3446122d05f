package cli_test

import (
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
)

// The client library asks no broker about a partition without a leader, and reports that apart from the results.
func TestProducersNamesPartitionsWithoutALeader(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 3)
	o := newOperator(t, brokers[:1])
	o.run(0, "kafka-topics.sh", "--bootstrap-server", o.bootstrap, "--create", "--topic", "t", "--replica-assignment", "1,3")
	o.run(0, "produce", "t", "-p", "0", "a")
	brokers[2].Stop()
	out := o.run(1, "cluster", "producers", "t")
	o.expect("cannot describe producers of t-1", out)
	o.expect("PRODUCER ID", out)
}
