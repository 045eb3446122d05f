package cluster

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

func TestBrokerOfApacheIsLostAfterItsOwnRejectionOnly(t *testing.T) {
	c := &Cluster{Options: Options{Brokers: 3}}
	for i, kind := range []peers.Kind{"barnabas", "apache-3.9.2-zk", "apache-3.9.2-zk"} {
		c.nodes = append(c.nodes, &Node{ID: int32(i + 1), Kind: kind, Broker: &peers.Broker{Process: &peers.Process{LogPath: filepath.Join(t.TempDir(), "log")}}})
	}
	suspect := c.nodes[1]
	log := func(text string) {
		f, err := os.OpenFile(suspect.LogPath, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if _, err := f.WriteString(text); err != nil {
			t.Fatal(err)
		}
	}
	behind := kadm.PartitionDetail{Leader: 1, Replicas: []int32{1, 2, 3}, ISR: []int32{3, 1}}
	check := func(what string, want *Node) {
		t.Helper()
		if got := c.lostByApache(behind, WaitTimeout); got != want {
			t.Errorf("%s: %v, want %v", what, got, want)
		}
	}
	const rejection = "ERROR [KafkaApi-2] Unexpected error handling request RequestHeader(apiKey=LEADER_AND_ISR, apiVersion=7)\n"
	log("INFO started\n")
	check("it has not rejected anything", nil)
	log(rejection)
	check("it has rejected", suspect)
	suspect.noteLog() // all replicas are in sync
	log("INFO goes on\n")
	check("it rejected before", nil)
	if got := c.lostByApache(behind, WaitTimeout/3); got != nil {
		t.Errorf("too early: broker %d", got.ID)
	}
}
