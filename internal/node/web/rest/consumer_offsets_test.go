package rest_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
)

const (
	firstPartition = `{"partitions":[{"topic":"orders","partition":0}]}`
	tenRecords     = `{"records":[{"value":0},{"value":1},{"value":2},{"value":3},{"value":4},{"value":5},{"value":6},{"value":7},{"value":8},{"value":9}]}`
)

// await repeats a GET request until its response contains want.
func (c caller) await(path, body, want string) {
	c.t.Helper()
	testkit.Eventually(c.t, want+" in the response to GET "+path, func() error {
		if status, got := c.send("GET", path, jsonV2, body); status != 200 || !strings.Contains(got, want) {
			return fmt.Errorf("status %d: %s", status, got)
		}
		return nil
	}, testkit.Every(20*time.Millisecond))
}

// forBothKinds runs a test with a subscriber and with a consumer that has an assignment. Each has the topic orders, with ten records.
func forBothKinds(t *testing.T, settings string, test func(c caller, instance string)) {
	for path, body := range map[string]string{"subscription": `{"topics":["orders"]}`, "assignments": firstPartition} {
		t.Run(path, func(t *testing.T) {
			t.Parallel()
			c, _ := newOrders(t)
			c.do("POST", "/topics/orders", jsonV2, tenRecords, 200, `"offset":9`)
			instance := c.newInstance("billing", `{"format":"json",`+settings+`}`)
			c.do("POST", instance+"/"+path, jsonV2, body, 204, "")
			c.await(instance+"/assignments", "", firstPartition)
			test(c, instance)
		})
	}
}

func (c caller) seek(instance string, offset int) {
	c.t.Helper()
	c.do("POST", instance+"/positions", jsonV2, fmt.Sprintf(`{"offsets":[{"topic":"orders","partition":0,"offset":%d}]}`, offset), 204, "")
}

func (c caller) commits(instance string, want int) {
	c.t.Helper()
	c.do("POST", instance+"/offsets", jsonV2, "", 204, "")
	c.do("GET", instance+"/offsets", jsonV2, firstPartition, 200, fmt.Sprintf(`"offset":%d,"metadata":""`, want))
}

func TestCommitAfterSeekCommitsThePosition(t *testing.T) {
	forBothKinds(t, `"auto.offset.reset":"earliest","auto.commit.enable":false`, func(c caller, instance string) {
		c.read(instance, jsonV2, 10)
		c.seek(instance, 3)
		c.do("GET", instance+"/records?timeout=20000&max_bytes=2", jsonV2, "", 200, `"offset":4}]`)
		c.do("POST", instance+"/offsets", jsonV2, `{"offsets":[]}`, 204, "")
		c.do("GET", instance+"/offsets", jsonV2, firstPartition, 200, `{"offsets":[]}`)
		c.commits(instance, 5)
		c.do("POST", instance+"/positions/end", jsonV2, `{"partitions":[]}`, 204, "")
		c.commits(instance, 10)
		c.do("POST", instance+"/offsets?async=true", jsonV2, `{"offsets":[{"topic":"orders","partition":0,"offset":1,"metadata":"note"}]}`, 204, "")
		c.do("GET", instance+"/offsets", jsonV2, firstPartition, 200, `"offset":2,"metadata":"note"`)
	})
}

// A coordinator writes a commit as one batch, and each of its records has the name of the group.
func TestCommitAboveTheSizeOfABatchSucceeds(t *testing.T) {
	const partitions = 80
	b := brokertest.Start(t, "barnabas.http.listeners=HTTP://127.0.0.1:0", "group.initial.rebalance.delay.ms=0")
	b.CreateTopics(brokertest.Topic{Name: "orders", Partitions: partitions})
	c := caller{t: t, url: "http://" + b.Address("HTTP")}
	var offsets []string
	for p := range partitions {
		offsets = append(offsets, fmt.Sprintf(`{"topic":"orders","partition":%d,"offset":-1}`, p))
	}
	body := `{"offsets":[` + strings.Join(offsets, ",") + `]}`
	instance := c.newInstance(strings.Repeat("g", 14_000), `{"auto.commit.enable":false}`)
	c.do("POST", instance+"/offsets", jsonV2, body, 204, "")
	c.do("POST", instance+"/subscription", jsonV2, `{"topics":["orders"]}`, 204, "")
	c.await(instance+"/assignments", "", fmt.Sprintf(`"partition":%d`, partitions-1))
	c.do("POST", instance+"/offsets", jsonV2, strings.ReplaceAll(body, "-1", "6"), 204, "")
	for _, p := range []int{0, partitions - 1} {
		c.do("GET", instance+"/offsets", jsonV2, fmt.Sprintf(`{"partitions":[{"topic":"orders","partition":%d}]}`, p), 200, `"offset":7`)
	}
}

func TestPositionOutsideTheLogIsReset(t *testing.T) {
	forBothKinds(t, `"auto.commit.enable":false`, func(c caller, instance string) {
		c.seek(instance, 100)
		testkit.Eventually(c.t, "the commit of offset 10", func() error {
			c.do("GET", instance+"/records?timeout=100", jsonV2, "", 200, "[]")
			c.do("POST", instance+"/offsets", jsonV2, "", 204, "")
			if got := c.do("GET", instance+"/offsets", jsonV2, firstPartition, 200, ""); !strings.Contains(got, `"offset":10,`) {
				return fmt.Errorf("the committed offsets are %s", got)
			}
			return nil
		})
		c.do("POST", "/topics/orders", jsonV2, `{"records":[{"value":10}]}`, 200, `"offset":10`)
		if got := c.read(instance, jsonV2, 1); got[0] != "10" {
			c.t.Errorf("after the reset: %v", got)
		}
	})
}

func TestAutomaticCommitFollowsASeekBack(t *testing.T) {
	t.Parallel() // it waits for the timer
	forBothKinds(t, `"auto.offset.reset":"earliest"`, func(c caller, instance string) {
		c.read(instance, jsonV2, 10)
		c.seek(instance, 3)
		c.do("GET", instance+"/records?timeout=20000&max_bytes=1", jsonV2, "", 200, `"offset":3}]`)
		c.await(instance+"/offsets", firstPartition, `"offset":4,`)
	})
}

func TestRequestWaitsForMinimumOfBytes(t *testing.T) {
	forBothKinds(t, `"auto.offset.reset":"earliest","fetch.min.bytes":11`, func(c caller, instance string) {
		response := make(chan string, 1)
		go func() {
			_, text := c.send("GET", instance+"/records?timeout=24000", jsonV2, "")
			response <- text
		}()
		c.do("POST", "/topics/orders", jsonV2, `{"records":[{"value":0}]}`, 200, `"offset":10`)
		if got := <-response; strings.Count(got, "offset") != 11 {
			c.t.Errorf("the response is %s", got)
		}
	})
}

func TestPositionPassesTransactionMarkers(t *testing.T) {
	b := brokertest.Start(t, "barnabas.http.listeners=HTTP://127.0.0.1:0")
	b.CreateTopics(brokertest.Topic{Name: "orders", Partitions: 1})
	producer, err := kgo.NewClient(kgo.SeedBrokers(b.Address()), kgo.TransactionalID("shop"))
	check(t, err)
	defer producer.Close()
	for _, value := range []string{"1", "2"} {
		check(t, producer.BeginTransaction())
		write(t, producer, &kgo.Record{Value: []byte(value)})
		check(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
	}
	c := caller{t: t, url: "http://" + b.Address("HTTP")}
	c.await("/topics/orders/partitions/0/offsets", "", `"end_offset":4`)
	instance := c.newInstance("billing", `{"format":"json","auto.offset.reset":"earliest","auto.commit.enable":false}`)
	c.do("POST", instance+"/assignments", jsonV2, firstPartition, 204, "")
	if got := c.read(instance, jsonV2, 2); !slices.Equal(got, []string{"1", "2"}) {
		t.Errorf("the values are %v", got)
	}
	c.commits(instance, 4)
}

func TestConsumerCommitsWhenItsBrokerStops(t *testing.T) {
	b := brokertest.Start(t, "barnabas.http.listeners=HTTP://127.0.0.1:0")
	c := caller{t: t, url: "http://" + b.Address("HTTP")}
	c.do("POST", "/topics/orders", jsonV2, tenRecords, 200, `"offset":9`)
	instance := c.newInstance("billing", `{"format":"json","auto.offset.reset":"earliest"}`)
	c.do("POST", instance+"/assignments", jsonV2, firstPartition, 204, "")
	c.read(instance, jsonV2, 10)
	b.Restart()
	c = caller{t: t, url: "http://" + b.Address("HTTP")}
	c.await("/brokers", "", "1") // a connection from before the restart may fail one request
	c.await(c.newInstance("billing", `{}`)+"/offsets", firstPartition, `"offset":10,`)
}
