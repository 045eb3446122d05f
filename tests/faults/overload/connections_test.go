//go:build peers

package overload

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/procfs"
	"github.com/barnabas-broker/barnabas/tests/internal/workdir"
)

// scenario opens connections that behave badly, and returns them.
type scenario struct {
	name   string
	count  int
	begin  func(c *client) error // on a fresh connection
	groups int                   // how many groups the clients are in, which groupOf names
}

// memoryLimit is what the broker's anonymous memory may come to, whatever its clients do, in bytes: queued requests and responses are
// bounded, and ten thousand connections are small.
const memoryLimit = 512 << 20

// few files and goroutines are no leak of connections: groups and logs open some for good, and our own look at the metrics is one.
const few = 10

// scenarios returns all scenarios, with their numbers of clients divided by divisor.
func scenarios(divisor int) []scenario {
	list := append(connectionScenarios(), rebalances(400)...)
	for i := range list {
		list[i].count /= divisor
		list[i].groups /= divisor
	}
	return list
}

func connectionScenarios() []scenario {
	return []scenario{
		{name: "idle", count: 10_000, begin: func(*client) error { return nil }},
		{name: "idle after one request", count: 10_000, begin: func(c *client) error {
			_, err := c.call(apiVersions())
			return err
		}},
		{name: "half of a frame's size", count: 2000, begin: func(c *client) error { return c.write([]byte{0, 0}) }},
		{name: "1 KiB of a frame of 1 MiB", count: 2000, begin: func(c *client) error {
			return c.write(append(binary.BigEndian.AppendUint32(nil, 1<<20), make([]byte, 1024)...))
		}},
		{name: "1,000 requests, nothing read", count: 2000, begin: func(c *client) error {
			var all []byte
			for range 1000 {
				all = c.AppendFrame(all, apiVersions())
			}
			return c.writeSome(all)
		}},
		{name: "1,000 fetches of 1 MiB, nothing read", count: 2000, begin: func(c *client) error {
			var all []byte
			for range 1000 {
				all = c.AppendFrame(all, fetch(topic, 0, 1<<20, 0))
			}
			return c.writeSome(all)
		}},
		{name: "fetches that wait 10 minutes", count: 2000, begin: func(c *client) error {
			return c.Send(fetch(topic, 1<<40, 1<<20, 600_000))
		}},
		{name: "1 MiB fetched, a byte read now and then", count: 200, begin: func(c *client) error {
			go c.trickle()
			return c.Send(fetch(topic, 0, 1<<20, 0))
		}},
	}
}

// stallClients lets many clients behave badly at once, and logs what that costs: memory, descriptors, and how long another client waits.
//
// It fails if a group keeps members that have vanished, or, for Barnabas, if memory passes memoryLimit or descriptors or goroutines are
// left once the clients are gone.
func stallClients(t *testing.T, all []scenario) {
	kind := peers.Kind(*brokerKind)
	cache := peers.CacheFor(t)
	options := peers.BrokerOptions{Dir: workdir.New(t)}
	var goroutines goroutineCount
	if !kind.IsApache() {
		ports, err := peers.FreePorts(1)
		if err != nil {
			t.Fatal(err)
		}
		goroutines.url = fmt.Sprintf("http://127.0.0.1:%d/metrics", ports[0])
		options.Config = map[string]string{"barnabas.admin.listener": fmt.Sprintf("127.0.0.1:%d", ports[0])}
	}
	broker, err := cache.StartBroker(kind, options)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { broker.Close() })
	if err := findCoordinator(broker.Addr); err != nil {
		t.Fatal(err)
	}
	by := startTimedProducers(t, []*peers.Conn{mustDial(t, broker.Addr)}, 100, 2*time.Millisecond)
	writer := mustDial(t, broker.Addr)
	for range 10 { // for the large fetches
		if err := callProduce(writer, produceToPartition(topic, batchOf(1, 500_000, nil), 0)); err != nil {
			t.Fatal(err)
		}
	}
	by.take()
	time.Sleep(2 * time.Second)
	alone := by.take()
	t.Logf("%s; a bystander alone: p50 %v, p99 %v, of %d produce requests", kind, alone.quantile(0.5), alone.quantile(0.99), len(alone.took))
	for _, s := range all {
		t.Run(s.name, func(t *testing.T) { testScenario(t, broker, by, s, goroutines) })
	}
}

func mustDial(t *testing.T, address string) *peers.Conn {
	c, err := peers.Dial(address, "overload")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func testScenario(t *testing.T, broker *peers.Broker, by *timedProducers, s scenario, goroutines goroutineCount) {
	strict := !broker.Kind.IsApache()
	before, err := procfs.Read(broker.Pid)
	if err != nil {
		t.Fatal(err)
	}
	goroutinesBefore, err := goroutines.read()
	if err != nil {
		t.Fatal(err)
	}
	by.take()
	clients := make([]*client, 0, s.count)
	defer func() {
		for _, c := range clients {
			c.Close()
		}
	}()
	for i := range s.count {
		c, err := dial(broker.Addr, i)
		if err != nil {
			t.Fatal(err)
		}
		clients = append(clients, c)
		if err := s.begin(c); err != nil {
			t.Fatal(err)
		}
	}
	time.Sleep(2 * time.Second)
	during, err := procfs.Read(broker.Pid)
	if err != nil {
		t.Fatal(err)
	}
	goroutinesDuring, err := goroutines.read()
	if err != nil {
		t.Fatal(err)
	}
	seen := by.take()
	for _, c := range clients {
		c.Close()
	}
	if s.groups > 0 {
		if err := groupsAreEmpty(broker.Addr, s.name, s.groups); err != nil {
			t.Fatal(err)
		}
	}
	var after procfs.Sample
	goroutinesAfter := 0
	// Until their descriptors and goroutines are gone. The reset of a client that could not send all it wanted to lies beyond the
	// broker's window; the kernel asks back for so many of them in a second, and learns of the others when it sends again.
	// After a timeout, the checks below report what is left.
	_ = testkit.Poll(t.Context(), "the broker to release the connections", func() bool {
		if after, err = procfs.Read(broker.Pid); err != nil {
			t.Fatal(err)
		}
		if goroutinesAfter, err = goroutines.read(); err != nil {
			t.Fatal(err)
		}
		return after.OpenFiles <= before.OpenFiles+few && goroutinesAfter <= goroutinesBefore+few
	}, testkit.Within(3*time.Minute), testkit.Every(100*time.Millisecond))
	t.Logf("%d clients, %.1f KiB each; the bystander: p50 %v, p99 %v",
		s.count, float64(during.RSSAnon-before.RSSAnon)/1024/float64(s.count), seen.quantile(0.5), seen.quantile(0.99))
	const figures = "%s: %.1f MB, %d descriptors, %d goroutines"
	t.Logf(figures, "before", mb(before.RSSAnon), before.OpenFiles, goroutinesBefore)
	t.Logf(figures, "during", mb(during.RSSAnon), during.OpenFiles, goroutinesDuring)
	t.Logf(figures, "after", mb(after.RSSAnon), after.OpenFiles, goroutinesAfter)
	if err := by.failure(); err != nil {
		t.Errorf("the bystander: %v", err)
	}
	if left := after.OpenFiles - before.OpenFiles; strict && left > few {
		t.Errorf("%d descriptors are left", left)
	}
	if left := goroutinesAfter - goroutinesBefore; strict && left > few {
		t.Errorf("%d goroutines are left", left)
	}
	if strict && during.RSSAnon > memoryLimit {
		t.Errorf("%.0f MB of memory, more than %.0f", mb(during.RSSAnon), mb(memoryLimit))
	}
}

// goroutineCount reads the broker's count of goroutines from its metrics; without a URL it is 0.
type goroutineCount struct{ url string }

func (g goroutineCount) read() (int, error) {
	if g.url == "" {
		return 0, nil
	}
	resp, err := http.Get(g.url)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	lines := bufio.NewScanner(resp.Body)
	for lines.Scan() {
		if value, ok := strings.CutPrefix(lines.Text(), "go_goroutines "); ok {
			return strconv.Atoi(value)
		}
	}
	return 0, errors.New("the metrics have no go_goroutines")
}

func mb(n int64) float64 { return float64(n) / (1 << 20) }
