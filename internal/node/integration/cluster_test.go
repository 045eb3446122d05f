package integration

import (
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// The usual way to add brokers to a single node. Its own configuration does not say that they will come.
func TestBrokersJoinASingleNode(t *testing.T) {
	for key, value := range map[string]string{"controller.quorum.voters": "1@%s", "controller.quorum.bootstrap.servers": "%s", "": ""} {
		t.Run(key, func(t *testing.T) {
			controller := peers.HoldAddress(t)
			common := []string{"controller.listener.names=CONTROLLER", "barnabas.cluster.secret=the secret of the cluster of a test"}
			first, second := []string{"node.id=1", "listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://" + controller}, []string{"node.id=2", "process.roles=broker"}
			if key != "" {
				common = append(common, key+"="+fmt.Sprintf(value, controller))
				first = append(first, "process.roles=broker,controller")
			} else {
				second = append(second, "controller.quorum.voters=1@"+controller)
			}
			b := brokertest.Start(t, append(first, common...)...)
			brokertest.Start(t, append(second, common...)...)
			if n := len(inspect.Store(b).Image().Brokers()); n != 2 {
				t.Errorf("the cluster has %d brokers, not 2", n)
			}
		})
	}
}

// The nodes have no controller listener. If a node took that for a sign that it is alone, each would begin a cluster of its own.
func TestNodesThatNameEachOtherAreOneCluster(t *testing.T) {
	var voters [3]string
	for i := range voters {
		voters[i] = fmt.Sprintf("%d@%s", i+1, peers.HoldAddress(t))
	}
	ids := map[string]bool{}
	var mu sync.Mutex
	var starting sync.WaitGroup
	for i, voter := range voters {
		starting.Go(func() {
			host, _, _ := net.SplitHostPort(strings.SplitN(voter, "@", 2)[1])
			b, err := brokertest.Open(fmt.Sprintf("node.id=%d", i+1), "listeners=PLAINTEXT://"+host+":0",
				"controller.quorum.voters="+strings.Join(voters[:], ","), "barnabas.cluster.secret=the secret of the cluster of a test")
			if err != nil {
				t.Error(err)
				return
			}
			t.Cleanup(func() { b.Close() })
			mu.Lock()
			defer mu.Unlock()
			ids[inspect.Store(b).Image().ClusterID()] = true
		})
	}
	starting.Wait()
	if len(ids) != 1 {
		t.Errorf("there are %d clusters", len(ids))
	}
}
