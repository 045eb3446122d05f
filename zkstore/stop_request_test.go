//go:build peers

package zkstore_test

import (
	"testing"

	"github.com/barnabas-broker/barnabas/metadata"
)

func (c *cluster) askToStop(id int32) metadata.BrokerHeartbeatResult {
	c.Helper()
	s := c.stores[id]
	result, err := s.Heartbeat(c.Context(), metadata.BrokerHeartbeat{ID: id, Epoch: s.Image().Broker(id).Epoch, AsksToStop: true})
	if err != nil {
		c.Fatal(err)
	}
	return result
}

// Broker 1 is the controller. It asks itself, and the other brokers ask it.
func TestControllerLetsOneOfTwoReplicasStop(t *testing.T) {
	for _, order := range [][2]int32{{1, 2}, {2, 1}, {2, 3}} {
		first, second := order[0], order[1]
		c := newCluster(t, 3)
		c.createTopic("orders", first, second)
		if result := c.askToStop(first); !result.MayStop {
			t.Errorf("broker %d asks first: %+v", first, result)
		}
		if result := c.askToStop(second); result.MayStop || result.WaitReason == "" {
			t.Errorf("broker %d asks second: %+v", second, result)
		}
	}
}

func TestApacheControllerIsNotAskedWhetherToStop(t *testing.T) {
	c := newCluster(t, 1)
	c.follow() // first: a controller of ours that sees a broker of Apache Kafka deletes the controller's znode
	c.write("/brokers/ids/9",
		`{"version":5,"host":"localhost","port":9009,"endpoints":["PLAINTEXT://localhost:9009"],"listener_security_protocol_map":{"PLAINTEXT":"PLAINTEXT"}}`)
	if result := c.askToStop(1); result.MayStop || result.WaitReason != "" {
		t.Errorf("%+v", result)
	}
}
