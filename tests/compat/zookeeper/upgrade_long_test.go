//go:build long

package zookeeper_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// After an upgrade of Apache Kafka an old inter.broker.protocol.version may stay set. Topics then have no ids, until it is raised.
func TestBrokerAmongTopicsWithoutIDs(t *testing.T) {
	c := startCluster(t, map[string]string{"inter.broker.protocol.version": "2.7"}, peers.Apache39OverZK, peers.Barnabas, peers.Apache39OverZK)
	topics := []string{"orders", "bills"}
	sent := map[string]map[string]bool{"orders": {}, "bills": {}}
	produce := func(what string) {
		t.Helper()
		for _, topic := range topics {
			c.Sent = sent[topic]
			c.Produce(topic, 2, what)
		}
	}
	check := func(what string) {
		t.Helper()
		produce(what)
		for _, topic := range topics {
			c.Sent = sent[topic]
			c.CheckRecords(topic)
		}
	}
	for _, topic := range topics {
		c.CreateTopic(topic, []int32{2, 1, 3}, []int32{1, 2, 3})
	}
	check("at first")
	for _, id := range []int32{3, 2} { // ours lets a follower in again, and is let in
		c.Brokers[id].Kill()
		for _, topic := range topics {
			c.WaitForLeader(topic, 0, func(leader int32) bool { return leader != id })
		}
		produce(fmt.Sprint("without ", id))
		if err := c.Brokers[id].Start(); err != nil {
			t.Fatal(err)
		}
		for _, topic := range topics {
			c.WaitForISR(topic, 2, 1, 2, 3)
		}
	}
	check("together again")

	for _, id := range []int32{3, 1} {
		if err := c.Brokers[id].Stop(time.Minute); err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(c.Brokers[id].Options.Dir, "server.properties")
		properties, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		raised := strings.Replace(string(properties), "inter.broker.protocol.version=2.7", "inter.broker.protocol.version=3.9", 1)
		if err := os.WriteFile(path, []byte(raised), 0o644); err != nil {
			t.Fatal(err)
		}
		if err := c.Brokers[id].Start(); err != nil {
			t.Fatal(err)
		}
		for _, topic := range topics {
			c.WaitForISR(topic, 2, 1, 2, 3)
		}
	}
	check("with ids")
	log, err := os.ReadFile(c.Brokers[2].LogPath)
	if err != nil || strings.Contains(string(log), " ERROR ") {
		t.Errorf("the log of ours has errors, %v:\n%s", err, log)
	}
}
