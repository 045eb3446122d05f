//go:build long

package overload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/workdir"
)

// users fill the pools. Together they get nearly all of each. The bystander is a further user.
var users = []string{"ann", "bob", "cat"}

// loadTime is several times what the broker allows for slow requests and unread responses.
const loadTime = 40 * time.Second

// scene is a broker with a memory limit.
type scene struct {
	t                          *testing.T
	ctx                        context.Context // ends if the broker exits or exceeds its limit
	broker                     *peers.Broker
	limit                      *container
	limitBytes                 int
	replicas                   int16 // of new topics
	address, httpURL, adminURL string
}

// fillPools runs each step as a subtest. Work and caches are among the steps, so that they have borrowed memory that later ones need.
func (s *scene) fillPools(isTogether bool) {
	ctx, stop := context.WithCancel(s.ctx)
	defer stop()
	steps := map[string]func(*scene){"schemas": (*scene).fillSchemas, "groups": (*scene).fillGroups, "metadata": (*scene).fillMetadata,
		"producers": (*scene).fillProducers, "sessions": (*scene).fillFetchSessions, "requests": func(s *scene) { s.holdRequests(ctx) }}
	names := slices.Sorted(maps.Keys(steps))
	var running sync.WaitGroup
	for _, i := range rand.New(rand.NewPCG(*seed, 0)).Perm(len(names)) {
		running.Go(func() {
			s.t.Run(names[i], func(t *testing.T) {
				own := *s
				own.t = t
				steps[names[i]](&own)
			})
		})
		if !isTogether {
			running.Wait()
		}
	}
	running.Wait()
	if s.t.Failed() {
		s.t.FailNow()
	}
}

const together, inTurn = true, false

// fillAllPools fills the pools for stored state until the broker rejects more: together, or in turn in a random order. Then it
// loads the other pools at once, with scrapes.
//
// All requests are valid, and below Apache Kafka's default limits. The smallest pools stay empty: tokens, settings of brokers,
// segments, logins and share sessions.
func fillAllPools(t *testing.T, limit *container, isTogether bool) {
	s, err := startScene(t, limit, peers.BrokerOptions{SASLPort: peers.AnyPort, Config: tieringSettings(t)})
	if err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "all listeners", func() bool { return s.call(s.ctx, "alice", http.MethodGet, "/topics", nil) == http.StatusOK })
	c := s.logIn("alice")
	s.writeRecords(c)
	largest := s.largestRequest()
	other := &bystander{address: s.address}
	s.must(other.joinAndCommit(s.ctx, "before"))
	s.fillPools(isTogether)

	ctx, stop := context.WithCancel(s.ctx)
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()
	s.startRESTLoad(ctx, &load)
	s.startKafkaLoad(ctx, &load, largest)
	time.Sleep(loadTime / 2)
	for range 3 {
		load.Go(func() { s.scrape() })
	}
	time.Sleep(loadTime / 2)
	// A busy machine needs longer. Its scrapes can time out under the load, so only the check after the load decides.
	_ = testkit.Poll(ctx, "signs of full pools", s.hasLoadHadEffect, testkit.Within(waitTimeout), testkit.Every(10*time.Second))
	stop()
	load.Wait()
	testkit.Eventually(t, "signs of full pools", s.hasLoadHadEffect, testkit.Within(waitTimeout), testkit.Every(10*time.Second))

	s.mustProduce(s.logIn("alice"), produceRequest(topic, 1, batchOf(1, 500_000, nil)))
	s.mustProduce(s.logIn("alice"), largest)
	s.must(other.joinAndCommit(s.ctx, "after"))
	testkit.Eventually(t, "a produce by REST", func() bool {
		return s.call(s.ctx, "alice", http.MethodPost, "/topics/"+topic, strings.NewReader(restRecords(2))) == http.StatusOK
	}, testkit.Within(waitTimeout))
	s.must(nil)
}

func tieringSettings(t *testing.T) map[string]string {
	return map[string]string{
		"log.retention.check.interval.ms":                "2000",
		"remote.log.manager.task.interval.ms":            "1000",
		"barnabas.remote.storage.url":                    "file://" + t.TempDir(),
		"barnabas.remote.storage.verify.delay.ms":        "1000",
		"barnabas.remote.storage.checkpoint.interval.ms": "5000",
	}
}

// startScene starts a broker with the ports and settings of o. Any goroutine may call it.
func startScene(t *testing.T, limit *container, o peers.BrokerOptions) (*scene, error) {
	logins := "org.apache.kafka.common.security.plain.PlainLoginModule required"
	for _, user := range append([]string{"alice", "mallory"}, users...) {
		logins += fmt.Sprintf(" user_%s=%q", user, password)
	}
	httpAddress, adminAddress := fmt.Sprint("127.0.0.1:", peers.HoldPort(t)), fmt.Sprint("127.0.0.1:", peers.HoldPort(t))
	o.Dir, o.Program = workdir.New(t), *program
	limit.confine(&o)
	maps.Copy(o.Config, map[string]string{
		"listener.name.sasl_plaintext.plain.sasl.jaas.config": logins + ";",

		"barnabas.admin.listener": adminAddress,
		"barnabas.http.listeners": "HTTP://" + httpAddress,
		"log.cleaner.backoff.ms":  "1000",
	})
	broker, err := peers.CacheFor(t).StartBroker(peers.Barnabas, o)
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() {
		broker.Kill()
		broker.Close()
	})
	s := &scene{t: t, broker: broker, limit: limit, limitBytes: int(limit.limitBytes), replicas: 1, address: fmt.Sprint("127.0.0.1:", broker.Options.SASLPort),
		httpURL: "http://" + httpAddress, adminURL: "http://" + adminAddress}
	s.watch()
	return s, nil
}

// watch sets s.ctx for the present process of the broker.
func (s *scene) watch() { s.ctx = s.limit.guard(s.t, s.broker.Process) }

// must ends the test if the broker has failed, or if there is an error.
func (s *scene) must(err error) {
	s.t.Helper()
	if err := errors.Join(context.Cause(s.ctx), err); err != nil {
		s.t.Fatal(err)
	}
}

func (s *scene) logIn(user string) *peers.Conn {
	s.t.Helper()
	c, err := logIn(s.address, user)
	s.must(err)
	s.t.Cleanup(func() { c.Close() })
	return c
}

// call sends an HTTP request, and returns the status, or 0 if there is no response.
func (s *scene) call(ctx context.Context, user, method, path string, body io.Reader) int {
	req, _ := http.NewRequestWithContext(ctx, method, s.httpURL+path, body)
	req.SetBasicAuth(user, password)
	req.Header.Set("Content-Type", "application/vnd.kafka.binary.v2+json")
	if strings.HasPrefix(path, "/subjects") {
		req.Header.Set("Content-Type", "application/json")
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	io.Copy(io.Discard, resp.Body)
	return resp.StatusCode
}

func (s *scene) scrape() []byte {
	resp, err := http.Get(s.adminURL + "/metrics")
	if err != nil {
		return nil // on a busy machine, a scrape can exceed the timeout of the port
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	return text
}

// hasLoadHadEffect reports whether the broker has closed connections for lack of memory, and has read remote records.
func (s *scene) hasLoadHadEffect() bool {
	metrics := s.scrape()
	s.must(nil)
	for _, series := range []string{`slow_connections_closed_total\{of="request"\}`, `slow_connections_closed_total\{of="answer"\}`,
		"remotefetchbytes_total", "numincrementalfetchpartitionscached"} {
		if !regexp.MustCompile(series + ` [1-9]`).Match(metrics) {
			s.t.Logf("%s is still 0", series)
			return false
		}
	}
	return true
}
