package monitor

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/exposition"
)

type fakeBroker struct {
	ready  atomic.Bool
	behind atomic.Int32
	fenced atomic.Bool
}

func (b *fakeBroker) Absence() string {
	if b.fenced.Load() {
		return "fenced"
	}
	return ""
}

func (b *fakeBroker) Ready() bool { return b.ready.Load() }

func (b *fakeBroker) ReplicasBehind() int { return int(b.behind.Load()) }

func (b *fakeBroker) Problems() []string { return []string{"the disk is full"} }

func (b *fakeBroker) WriteMetrics(w *exposition.Writer, partitions bool) {
	w.Gauge("fake", "x")
	w.Bool(partitions)
}

func open(t *testing.T, address string) *Server {
	t.Helper()
	s, err := Listen(context.Background(), Options{Address: address, Version: "1.2.3"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

func ask(t *testing.T, s *Server, method, path string, headers ...string) (int, string) {
	t.Helper()
	r, err := http.NewRequest(method, "http://"+s.Address()+path, strings.NewReader(""))
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i+1 < len(headers); i += 2 {
		if headers[i] == "Host" {
			r.Host = headers[i+1]
		}
		r.Header.Set(headers[i], headers[i+1])
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(body)
}

func TestReadyFollowsTheBrokerAndLiveDoesNot(t *testing.T) {
	s := open(t, "127.0.0.1:0")
	expect := func(path string, want int) {
		t.Helper()
		if got, body := ask(t, s, "GET", path); got != want {
			t.Errorf("%s returned %d %q, not %d", path, got, body, want)
		}
	}
	expect("/livez", 200)
	expect("/readyz", 503)
	expect("/metrics", 200)
	b := &fakeBroker{}
	s.SetBroker(b)
	expect("/readyz", 503)
	b.ready.Store(true)
	b.behind.Store(3)
	expect("/readyz", 503)
	if _, body := ask(t, s, "GET", "/readyz"); !strings.Contains(body, "not in sync yet: 3") {
		t.Errorf("/readyz returned %q", body)
	}
	b.behind.Store(0)
	expect("/readyz", 200)
	if _, body := ask(t, s, "GET", "/readyz"); body != "ok\ndegraded: the disk is full\n" {
		t.Errorf("/readyz returned %q", body)
	}
	b.fenced.Store(true)
	if code, body := ask(t, s, "GET", "/readyz"); code != 503 || body != "fenced\ndegraded: the disk is full\n" {
		t.Errorf("/readyz returned %d %q", code, body)
	}
	b.fenced.Store(false)
	b.ready.Store(false)
	expect("/livez", 200)
	expect("/readyz", 503)
}

func TestMetricsOfPartitionsComeWhenAskedFor(t *testing.T) {
	s := open(t, "127.0.0.1:0")
	s.SetBroker(&fakeBroker{})
	for path, want := range map[string]string{"/metrics": "fake 1\n", "/metrics?partitions=true": "fake 1\n", "/metrics?partitions=false": "fake 0\n"} {
		if _, body := ask(t, s, "GET", path); !strings.Contains(body, want) || !strings.Contains(body, `barnabas_info{version="1.2.3"} 1`) {
			t.Errorf("%s returned\n%s", path, body)
		}
	}
}

// A page of another site can make a browser send requests to the loopback address. The Host and Sec-Fetch-Site headers
// reveal that.
func TestRequestsOfOtherSitesAreRejected(t *testing.T) {
	s := open(t, "127.0.0.1:0")
	port := s.Address()[strings.LastIndexByte(s.Address(), ':'):]
	machine, _ := os.Hostname()
	for _, tt := range []struct {
		header, value string
		want          int
	}{
		{"Host", machine + port, 200},
		{"Host", machine + ".example.com", 421}, // any site can have that name in its domain
		{"Host", "localhost" + port, 200},
		{"Host", "LOCALHOST", 200},
		{"Host", "127.0.0.1" + port, 200},
		{"Host", "127.1.2.3", 200},
		{"Host", "[::1]" + port, 200},
		{"Host", "other.example.com" + port, 421},
		{"Host", "10.0.0.1", 421},
		{"Host", "localhost.example.com", 421},
		{"Sec-Fetch-Site", "cross-site", 421},
		{"Sec-Fetch-Site", "none", 200},
	} {
		if got, _ := ask(t, s, "GET", "/metrics", tt.header, tt.value); got != tt.want {
			t.Errorf("%s: %s returned %d, not %d", tt.header, tt.value, got, tt.want)
		}
	}
}

// The administration ports of some other systems accept commands from any client. This one serves only the listed paths,
// and only to GET and HEAD.
func TestOnlyListedPathsAreServed(t *testing.T) {
	s := open(t, "127.0.0.1:0")
	for _, method := range []string{"POST", "PUT", "DELETE", "PATCH", "OPTIONS"} {
		for _, path := range []string{"/metrics", "/livez", "/debug/pprof/heap", "/debug/pprof/symbol"} {
			if got, _ := ask(t, s, method, path); got != 405 {
				t.Errorf("%s %s returned %d", method, path, got)
			}
		}
	}
	for _, path := range []string{"/debug/pprof/cmdline", "/debug/pprof/nothing", "/other", "/config", "/metrics/x"} {
		if got, _ := ask(t, s, "GET", path); got != 404 {
			t.Errorf("GET %s returned %d", path, got)
		}
	}
}

func TestForeignHostIsRejectedOnEveryPath(t *testing.T) {
	s := open(t, "127.0.0.1:0")
	for _, path := range []string{"/", "/metrics", "/livez", "/readyz", "/debug/pprof/heap", "/unknown"} {
		if got, _ := ask(t, s, "GET", path, "Host", "other.example.com"); got != 421 {
			t.Errorf("%s returned %d", path, got)
		}
	}
}

// Prometheus reaches the port by the name of a service.
func TestOpenPortServesMetricsUnderAnyHost(t *testing.T) {
	s := open(t, "0.0.0.0:0")
	for path, want := range map[string]int{"/metrics": 200, "/livez": 200, "/readyz": 503, "/debug/pprof/heap": 421} {
		if got, _ := ask(t, s, "GET", path, "Host", "kafka-metrics.monitoring.svc:9644"); got != want {
			t.Errorf("%s returned %d, not %d", path, got, want)
		}
		if got, _ := ask(t, s, "GET", path, "Sec-Fetch-Site", "cross-site"); got != 421 {
			t.Errorf("%s was served to another site's page: %d", path, got)
		}
	}
}

func TestForwardedHeadersAreIgnored(t *testing.T) {
	s := open(t, "127.0.0.1:0")
	for _, header := range []string{"X-Forwarded-Host", "X-Forwarded-For"} {
		if got, _ := ask(t, s, "GET", "/metrics", "Host", "other.example.com", header, "localhost"); got != 421 {
			t.Errorf("with %s it returned %d", header, got)
		}
	}
}

// The bytes after a request's body must not be read as another request, so the connection is closed.
func TestConnectionClosesAfterRequestWithBody(t *testing.T) {
	s := open(t, "127.0.0.1:0")
	c, err := net.Dial("tcp", s.Address())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	io.WriteString(c, "GET /livez HTTP/1.1\r\nHost: localhost\r\nContent-Length: 4\r\n\r\nbodyGET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n")
	responses, err := io.ReadAll(c)
	if n := strings.Count(string(responses), "HTTP/1.1 "); err != nil || n != 1 {
		t.Errorf("%d responses, %v: %s", n, err, responses)
	}
}

func TestProfilesAreWhatTheToolsRead(t *testing.T) {
	s := open(t, "127.0.0.1:0")
	if _, body := ask(t, s, "GET", "/debug/pprof/heap"); !strings.HasPrefix(body, "\x1f\x8b") {
		t.Error("the heap profile is not compressed protobuf")
	}
	if _, body := ask(t, s, "GET", "/debug/pprof/profile?seconds=1"); !strings.HasPrefix(body, "\x1f\x8b") {
		t.Error("the CPU profile is not compressed protobuf")
	}
	if _, body := ask(t, s, "GET", "/debug/pprof/goroutine?debug=1"); !strings.HasPrefix(body, "goroutine profile: total") {
		t.Errorf("the goroutines are\n%s", body)
	}
	for _, bad := range []string{"0", "-1", "1000", "x"} {
		if got, _ := ask(t, s, "GET", "/debug/pprof/profile?seconds="+bad); got != 400 {
			t.Errorf("a profile of %s seconds returned %d", bad, got)
		}
	}
}

func TestProbesGetThroughWhenTheRestIsBusy(t *testing.T) {
	s := open(t, "127.0.0.1:0")
	for range maxRequests {
		s.slots <- struct{}{}
	}
	if got, _ := ask(t, s, "GET", "/livez"); got != 200 {
		t.Errorf("/livez returned %d", got)
	}
	if got, _ := ask(t, s, "GET", "/metrics"); got != 503 {
		t.Errorf("/metrics returned %d", got)
	}
}

// TestProbesGetThroughWhenConnectionsAreHeld holds more connections than the port serves. Each has had an
// response and stays open.
func TestProbesGetThroughWhenConnectionsAreHeld(t *testing.T) {
	s := open(t, "127.0.0.1:0")
	for range maxConnections {
		c, err := net.Dial("tcp", s.Address())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		io.WriteString(c, "GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n")
		if _, err := c.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
	}
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: idleTimeout / 2}
	for _, path := range []string{"/livez", "/readyz"} {
		resp, err := client.Get("http://" + s.Address() + path)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
	}
}

func TestIdleConnectionOfTheBusiestAddressIsClosed(t *testing.T) {
	now := time.Now()
	l := limitConnections(nil)
	add := func(address string, idle time.Duration, requests int) *connection {
		c := &connection{of: l, client: netip.MustParseAddr(address), idleSince: now.Add(-idle), requests: requests}
		l.open[c] = struct{}{}
		return c
	}
	add("10.0.0.1", time.Hour, 0) // the probe's
	add("10.0.0.2", time.Minute, 1)
	add("10.0.0.2", time.Second, 0)
	want := add("10.0.0.2", 2*time.Second, 0)
	if got := l.connectionToEvictLocked(); got != want {
		t.Errorf("%+v is closed", got)
	}
}

func TestOtherMachinesSeeNoProfilesAndACLs(t *testing.T) {
	s := open(t, "0.0.0.0:0")
	status := func(path, from, to, header string) int {
		r := httptest.NewRequest(http.MethodGet, "http://localhost:9644"+path, nil)
		r.RemoteAddr = net.JoinHostPort(from, "4000")
		if header != "" {
			r.Header.Set(header, "x")
		}
		r = r.WithContext(context.WithValue(r.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.ParseIP(to), Port: 9644}))
		w := httptest.NewRecorder()
		s.server.Handler.ServeHTTP(w, r)
		return w.Code
	}
	for _, tt := range []struct {
		name, from, to, header string
		noDebug, isServed      bool
	}{
		{name: "a local program", from: "127.0.0.1", to: "127.0.0.1", isServed: true},
		{name: "IPv4 as IPv6", from: "::ffff:127.0.0.1", to: "127.0.0.1", isServed: true},
		{name: "another machine", from: "10.1.2.3", to: "10.0.0.1"},
		{name: "a forwarder with this machine's address", from: "10.0.0.1", to: "10.0.0.1"},
		{name: "a sidecar on loopback", from: "127.0.0.6", to: "10.0.0.1"},
		{name: "an HTTP proxy on loopback", from: "127.0.0.1", to: "127.0.0.1", header: "X-Forwarded-For"},
		{name: "turned off", from: "127.0.0.1", to: "127.0.0.1", noDebug: true},
	} {
		s.opts.NoDebug = tt.noDebug
		for path, isPublic := range map[string]bool{"/debug/pprof/": false, "/debug/pprof/heap": false, "/metrics": true, "/livez": true} {
			if got := status(path, tt.from, tt.to, tt.header); (got != http.StatusForbidden) != (tt.isServed || isPublic) {
				t.Errorf("%s, %s: status %d", tt.name, path, got)
			}
		}
	}
}

func TestListedHostGetsOnlyMetricsAndProbes(t *testing.T) {
	s, err := Listen(t.Context(), Options{Address: "127.0.0.1:0", Hosts: []string{"proxy.example"}})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	for path, want := range map[string]int{"/metrics": 200, "/livez": 200, "/debug/pprof/heap": 421} {
		if got, _ := ask(t, s, "GET", path, "Host", "proxy.example"); got != want {
			t.Errorf("%s returned %d, not %d", path, got, want)
		}
	}
}
