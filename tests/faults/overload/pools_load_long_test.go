//go:build long

package overload

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// startKafkaLoad starts clients that send slowly or read slowly, until ctx ends. Each kind asks for more than its pool has.
func (s *scene) startKafkaLoad(ctx context.Context, load *sync.WaitGroup, largest kmsg.Request) {
	scale := s.limitBytes >> 28 // 1 for 256 MiB
	loggedIn := make(chan struct{})
	defer close(loggedIn)
	start := func(connections int, run func(c *peers.Conn, i int)) {
		for i := range connections {
			c := s.logIn(users[i%len(users)])
			c.SetDeadline(time.Time{})
			context.AfterFunc(ctx, func() { c.Close() })
			load.Go(func() {
				<-loggedIn
				run(c, i)
			})
		}
	}
	sendSlowly := func(connections int, req kmsg.Request) {
		frame := new(peers.Conn).AppendFrame(nil, req)
		start(connections, func(c *peers.Conn, _ int) { c.Write(frame[:len(frame)-1]) })
	}
	readSlowly := func(connections, requests int, req kmsg.Request) {
		frames := bytes.Repeat(new(peers.Conn).AppendFrame(nil, req), requests)
		start(connections, func(c *peers.Conn, _ int) { c.Write(frames) })
	}
	wideFetch := fetchRequest(7, topic, 5000, 0) // without ACLs it counts as a node's, and so does ListOffsets
	offsets := &kmsg.ListOffsetsRequest{Version: 1, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: topic}}}
	for p := range int32(8000) {
		offsets.Topics[0].Partitions = append(offsets.Topics[0].Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: p, Timestamp: -1})
	}
	groups := new(kmsg.DescribeGroupsRequest)
	for i := range 10_000 * scale {
		groups.Groups = append(groups.Groups, fmt.Sprintf("%060d", i))
	}

	start(1, func(c *peers.Conn, _ int) {
		for range 20 * scale {
			c.Call(produceRequest("compacted", 1, batchOf(40_000, 1, nil)), &kmsg.ProduceResponse{Version: 7})
		}
	})
	start(s.tieredBatches(), func(c *peers.Conn, i int) { c.Send(fetchRequest(7, "tiered", 1, int64(i))) })
	readSlowly(12, 8, groups)
	readSlowly(96, 200, new(kmsg.MetadataRequest))
	readSlowly(12*scale, 8, fetchRequest(3, topic, 4, 0)) // the broker converts these records
	readSlowly(6, 8, wideFetch)
	readSlowly(6, 8, offsets)
	batch := batchOf(1, 1_000_000, nil)
	sendSlowly(3, largest)
	sendSlowly(60*scale, produceRequest(topic, 1, batch))
	sendSlowly(30, produceRequest(topic, int32(4*scale), batch))
	sendSlowly(24*scale, wideFetch)
	sendSlowly(24*scale, offsets)
	sendSlowly(80*scale, produceRequest(topic, 1, batchOf(1, 30_000, nil)))
}

// largestRequest returns a request whose batch is nearly as large as the broker's memory and the default settings allow.
func (s *scene) largestRequest() *kmsg.ProduceRequest {
	found := regexp.MustCompile(`(?m)^go_gc_gomemlimit_bytes (.*)`).FindSubmatch(s.scrape())
	if found == nil {
		s.t.Fatal("the metrics have no memory limit")
	}
	limit, err := strconv.ParseFloat(string(found[1]), 64)
	s.must(err)
	return produceRequest("files", 1, batchOf(1, int(min(mempool.New(int64(limit)).MaxBatchBytes(), 100<<20))-1000, nil))
}

// holdRequests leaves requests unfinished until ctx ends. They take a quarter of the memory, if that is free.
func (s *scene) holdRequests(ctx context.Context) {
	frame := new(peers.Conn).AppendFrame(nil, produceRequest(topic, 1, batchOf(1, 1_000_000, nil)))
	for range s.limitBytes / 4 >> 20 {
		c, err := logIn(s.address, "mallory")
		s.must(err)
		context.AfterFunc(ctx, func() { c.Close() })
		go c.Write(frame[:len(frame)-1])
	}
}

// restRecords returns the body of a request with that many records of 75 KB.
func restRecords(count int) string {
	record := `{"value":"` + strings.Repeat("A", 100_000) + `"}`
	return `{"records":[` + strings.Repeat(record+",", count-1) + record + `]}`
}

// startRESTLoad starts consumers that take one record and pause, and producers whose bodies end only with ctx.
func (s *scene) startRESTLoad(ctx context.Context, load *sync.WaitGroup) {
	records := restRecords(20)
	for _, user := range users {
		polls := map[int]int{}
		for i := range 64 {
			settings := fmt.Sprintf(`{"name":"%d","auto.offset.reset":"earliest","auto.commit.enable":false}`, i)
			if s.call(ctx, user, http.MethodPost, "/consumers/rest", strings.NewReader(settings)) != http.StatusOK {
				break
			}
			instance := fmt.Sprint("/consumers/rest/instances/", i)
			s.call(ctx, user, http.MethodPost, instance+"/assignments", strings.NewReader(`{"partitions":[{"topic":"`+topic+`","partition":0}]}`))
			polls[s.call(ctx, user, http.MethodGet, instance+"/records?max_bytes=2000&timeout=200", nil)]++
		}
		s.t.Logf("the polls of %s by status: %v", user, polls)
	}
	for _, user := range users {
		for range 8 {
			rest, end := io.Pipe()
			context.AfterFunc(ctx, func() { end.CloseWithError(ctx.Err()) })
			load.Go(func() {
				s.call(ctx, user, http.MethodPost, "/topics/"+topic, io.MultiReader(strings.NewReader(records), rest))
			})
		}
	}
}
