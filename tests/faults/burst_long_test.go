//go:build long

package faults

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
	"github.com/barnabas-broker/barnabas/tests/internal/writer"
)

// Each of 5,000 clients asks for a missing topic. With the cluster secret, each connection between nodes costs a TLS handshake.
func TestBurstOfCreationsCutsNoNodeOff(t *testing.T) {
	c := cluster.Start(t, cluster.Options{Brokers: 6, Voters: 3,
		Config: map[string]string{"barnabas.cluster.secret": strings.Repeat("s", 64), "default.replication.factor": "3", "num.partitions": "1"}})
	nodes := c.Nodes()
	application, err := writer.Start(c, nodes...)
	if err != nil {
		t.Fatal(err)
	}
	countInLogs := func(text string) (count int) {
		for _, n := range nodes {
			log, err := os.ReadFile(n.LogPath)
			if err != nil {
				t.Fatal(err)
			}
			count += strings.Count(string(log), text)
		}
		return count
	}
	controller, err := c.Controller()
	if err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	var clients sync.WaitGroup
	for i := range 5000 {
		clients.Go(func() {
			req := kmsg.NewPtrMetadataRequest()
			req.Version, req.AllowAutoTopicCreation, req.Topics = 7, true, []kmsg.MetadataRequestTopic{{Topic: new(fmt.Sprint("burst-", i))}}
			for time.Since(began) < 10*time.Minute {
				resp := kmsg.NewPtrMetadataResponse()
				if nodes[i%len(nodes)].Call(t.Context(), req, resp) == nil && resp.Topics[0].ErrorCode == 0 {
					return
				}
				time.Sleep(5 * time.Second)
			}
			t.Errorf("topic %d is not created", i)
		})
	}
	clients.Wait()
	resumedAfter, err := application.WaitForWrites(began)
	t.Logf("the burst has taken %v; the application's p99 was %v, and its last outage ended after %v", time.Since(began), application.P99(began), resumedAfter)
	if err != nil {
		t.Error(err)
	}
	if now, err := c.Controller(); now != controller {
		t.Errorf("the controller has changed; error: %v", err)
	}
	if count := countInLogs("Fencing broker") + countInLogs("steps down as the active controller"); count > 0 {
		t.Errorf("%d brokers were fenced, or controllers have stepped down", count)
	}
	for _, state := range application.Partitions() {
		if state.LeaderEpoch > 0 {
			t.Errorf("the application's partition %d has had an election", state.Partition)
		}
	}
	if err := application.Verify(); err != nil {
		t.Error(err)
	}
}
