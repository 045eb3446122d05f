//go:build peers

package large

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/protocol"
)

// runInProcess runs a command against a broker of this process, and checks its output.
func runInProcess(t *testing.T, b *brokertest.Broker, l commandLine) {
	t.Helper()
	runWithTimeout(t, b, l, waitTimeout, nil)
}

func runWithTimeout(t *testing.T, b *brokertest.Broker, l commandLine, timeout time.Duration, network env.Network) {
	t.Helper()
	var output bytes.Buffer
	s := cli.Streams{Stdin: strings.NewReader(""), Stdout: &output, Stderr: &output, Getenv: func(string) string { return "" }, Network: network}
	exit := cli.Run(append(l.args(), "--bootstrap-server", b.Address(), "--timeout", timeout.String()), s)
	if err := l.judge(result{output: output.Bytes(), exit: exit}); err != nil {
		t.Errorf("%s: %v", l.line, err)
	}
}

// A request for each topic would take minutes on a large cluster at a distance.
func TestCommandsSendNoRequestForEachTopic(t *testing.T) {
	t.Parallel()
	topics := family{"orders-", 60}
	b := brokertest.Start(t)
	var declared []brokertest.Topic
	for _, name := range topics.names() {
		declared = append(declared, brokertest.Topic{Name: name, Partitions: 1})
	}
	b.CreateTopics(declared...)
	runInProcess(t, b, command("tenant add").with(topics.prefix, "max.topics=100"))
	b.RecordRequests(t)
	for _, l := range []commandLine{
		command("topic list", each(topics, 1)),
		command("tenant list"),
		command("mirror list"),
		command("topic delete "+topics.prefix+"*", each(topics, 1)),
		command("topic delete --execute "+topics.prefix+"*", each(topics, 1), times("deleted topic", topics.count)),
	} {
		before := len(b.Requests())
		runInProcess(t, b, l)
		if sent := len(b.Requests()) - before; sent == 0 || sent > topics.count/2 {
			t.Errorf("%s sends %d requests for %d topics", l.line, sent, topics.count)
		}
	}
}

func TestSchemaListSendsNoRequestForEachSubject(t *testing.T) {
	t.Parallel()
	subjects := family{"events-", 20}
	b := brokertest.Start(t, "barnabas.http.listeners=HTTP://127.0.0.1:0")
	address := &url.URL{Scheme: "http", Host: b.Address("HTTP")}
	registry, err := sr.NewClient(sr.URLs(address.String()))
	must(t, err)
	for _, subject := range subjects.names() {
		for _, schema := range []string{`"int"`, `"long"`} {
			_, err := registry.RegisterSchema(t.Context(), subject, sr.Schema{Schema: schema}, -1, -1)
			must(t, err)
		}
	}
	for _, tt := range []struct {
		name         string
		query        string // is added to a request for all schemas
		wantRequests int64
	}{
		{"the registry lists all", "", 2},
		{"it ends the list early", "&limit=15", 2 + 5},
		{"it rejects the list", "&unknown=1", 2 + 20},
	} {
		var requests atomic.Int64
		forward := httputil.NewSingleHostReverseProxy(address)
		proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			requests.Add(1)
			if r.URL.Path == "/schemas" {
				r.URL.RawQuery += tt.query
			}
			forward.ServeHTTP(w, r)
		}))
		runInProcess(t, b, command("schema list", each(subjects, 1), times(" 2   2  AVRO", subjects.count)).with("--registry", proxy.URL))
		proxy.Close()
		if got := requests.Load(); got != tt.wantRequests {
			t.Errorf("%s: %d requests, want %d", tt.name, got, tt.wantRequests)
		}
	}
}

// barrier holds each call of package adminapi until every broker has got one, or until ctx ends.
type barrier struct {
	ctx     context.Context
	calls   atomic.Int32
	reached chan struct{}
}

// OnBrokerWrite implements kgo.HookBrokerWrite.
func (b *barrier) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key != int16(protocol.KeyAdmin) {
		return
	}
	if b.calls.Add(1) == brokerCount {
		close(b.reached)
	}
	select {
	case <-b.reached:
	case <-b.ctx.Done():
	}
}

func TestTenantsAsksAllBrokersAtOnce(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, fmt.Sprint("brokers=", brokerCount))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	hook := &barrier{ctx: ctx, reached: make(chan struct{})}
	admin := ops.NewAdmin(newClient(t, b.Address(), kgo.WithHooks(hook), kgo.MaxVersions(nil)), waitTimeout, nil)
	_, err := admin.Tenants(ctx)
	if calls := hook.calls.Load(); err != nil || calls != brokerCount {
		t.Errorf("%d of %d brokers were asked at once: %v", calls, brokerCount, err)
	}
}
