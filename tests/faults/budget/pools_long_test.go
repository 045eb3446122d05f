//go:build long

package budget

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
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
	limitBytes                 int
	address, httpURL, adminURL string
}

// TestAllPoolsFull fills the pools for stored state until the broker rejects more, and then loads the other pools at once. All
// requests are valid, and below Apache Kafka's default limits. The smallest pools stay empty: tokens, settings of brokers, segments,
// logins and share sessions.
//
// Under ulimit -d, the kernel enforces the limit, but the broker takes at most two thirds of it. In a container it takes 90%. A
// control group would need root, so there the test itself compares the broker's memory with the limit.
func TestAllPoolsFull(t *testing.T) {
	for _, mib := range []int{256, 1024} {
		t.Run(fmt.Sprintf("container-%dMiB", mib), func(t *testing.T) {
			testAllPoolsFull(t, mib<<20, fmt.Sprint("export GOMEMLIMIT=", mib<<20/10*9))
		})
		t.Run(fmt.Sprintf("ulimit-%dMiB", mib), func(t *testing.T) { testAllPoolsFull(t, mib<<20, fmt.Sprint("ulimit -d ", mib<<10)) })
	}
}

func testAllPoolsFull(t *testing.T, limitBytes int, limitCommand string) {
	s := startScene(t, limitBytes, limitCommand)
	testkit.Eventually(t, "all listeners", func() bool { return s.call(s.ctx, "alice", http.MethodGet, "/topics", nil) == http.StatusOK })
	c := s.logIn("alice")
	s.writeRecords(c)
	other := &bystander{address: s.address}
	s.must(other.joinAndCommit(s.ctx, "before"))
	s.fillSchemas()
	s.fillGroups()
	s.fillMetadata(c)
	s.fillProducers(c)
	s.fillFetchSessions(c)

	ctx, stop := context.WithCancel(s.ctx)
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()
	s.startRESTLoad(ctx, &load)
	s.startKafkaLoad(ctx, &load)
	time.Sleep(loadTime / 2)
	s.scrape() // it takes memory too, as in production
	time.Sleep(loadTime / 2)
	stop()
	load.Wait()
	testkit.Eventually(t, "signs of full pools", s.hasLoadHadEffect, testkit.Within(waitTimeout), testkit.Every(10*time.Second))

	s.mustProduce(s.logIn("alice"), produceRequest(topic, 1, batchOf(1, 500_000, nil)))
	s.must(other.joinAndCommit(s.ctx, "after"))
	testkit.Eventually(t, "a produce by REST", func() bool {
		return s.call(s.ctx, "alice", http.MethodPost, "/topics/"+topic, strings.NewReader(restRecords(2))) == http.StatusOK
	}, testkit.Within(waitTimeout))
	s.must(nil)
}

func startScene(t *testing.T, limitBytes int, limitCommand string) *scene {
	logins := "org.apache.kafka.common.security.plain.PlainLoginModule required"
	for _, user := range append([]string{"alice"}, users...) {
		logins += fmt.Sprintf(" user_%s=%q", user, password)
	}
	httpAddress, adminAddress := fmt.Sprint("127.0.0.1:", peers.HoldPort(t)), fmt.Sprint("127.0.0.1:", peers.HoldPort(t))
	broker, err := peers.CacheFor(t).StartBroker(peers.Barnabas, peers.BrokerOptions{
		Dir: workdir.New(t), Program: *program, SASLPort: peers.AnyPort, Wrap: []string{"sh", "-c", limitCommand + ` && exec "$@"`, "sh"},
		Config: map[string]string{
			"listener.name.sasl_plaintext.plain.sasl.jaas.config": logins + ";",

			"barnabas.admin.listener":                        adminAddress,
			"barnabas.http.listeners":                        "HTTP://" + httpAddress,
			"log.cleaner.backoff.ms":                         "1000",
			"log.retention.check.interval.ms":                "2000",
			"remote.log.manager.task.interval.ms":            "1000",
			"barnabas.remote.storage.url":                    "file://" + t.TempDir(),
			"barnabas.remote.storage.verify.delay.ms":        "1000",
			"barnabas.remote.storage.checkpoint.interval.ms": "5000",
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancelCause(t.Context())
	peakBytes := make(chan int64, 1)
	go func() { peakBytes <- watchBroker(ctx, broker.Process, int64(limitBytes), cancel) }()
	t.Cleanup(func() {
		t.Logf("the broker had at most %d of %d MiB", <-peakBytes>>20, limitBytes>>20)
		broker.Kill()
		broker.Close()
	})
	return &scene{t: t, ctx: ctx, limitBytes: limitBytes, address: fmt.Sprint("127.0.0.1:", broker.Options.SASLPort),
		httpURL: "http://" + httpAddress, adminURL: "http://" + adminAddress}
}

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
	s.must(nil)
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
	for _, series := range []string{`slow_connections_closed_total\{of="request"\}`, `slow_connections_closed_total\{of="answer"\}`,
		"remotefetchbytes_total", "numincrementalfetchpartitionscached"} {
		if !regexp.MustCompile(series + ` [1-9]`).Match(metrics) {
			s.t.Logf("%s is still 0", series)
			return false
		}
	}
	return true
}
