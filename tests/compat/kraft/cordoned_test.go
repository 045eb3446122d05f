//go:build peers

package kraft_test

import (
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// cordon changes cordoned.log.dirs of our broker.
func (c *mixedCluster) cordon(op kadm.IncrementalOp) error {
	results, err := kadm.NewClient(c.Client).AlterBrokerConfigs(c.Context(), []kadm.AlterConfig{{Op: op, Name: "cordoned.log.dirs", Value: new("*")}}, 2)
	if err != nil {
		return err
	}
	return results[0].Err
}

// checkCordonIsRejected needs a metadata.version whose controllers would go on placing replicas on a cordoned broker.
func (c *mixedCluster) checkCordonIsRejected() {
	c.Helper()
	if err := c.cordon(kadm.SetConfig); !errors.Is(err, kerr.InvalidRequest) {
		c.Errorf("cordon all directories: %v", err)
	}
}

// checkCordon does what Strimzi does with a broker that is to go, and takes it back.
func (c *mixedCluster) checkCordon() {
	c.Helper()
	for _, op := range []kadm.IncrementalOp{kadm.SetConfig, kadm.DeleteConfig} {
		if err := c.cordon(op); err != nil {
			c.Fatal(err)
		}
		testkit.Eventually(c.T, "the controller to place replicas only on brokers that are not cordoned", func() bool {
			results, err := kadm.NewClient(c.Client).ValidateCreateTopics(c.Context(), 1, 2, nil, "on.both")
			if op == kadm.SetConfig {
				return err == nil && errors.Is(results.Error(), kerr.InvalidReplicationFactor)
			}
			return err == nil && results.Error() == nil
		}, testkit.Within(cluster.WaitTimeout), testkit.Every(100*time.Millisecond))
	}
}
