package prom

import (
	"compress/gzip"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"

	"github.com/barnabas-broker/barnabas/internal/base/exposition"
)

const gatherErrors = `promhttp_metric_handler_errors_total{cause="gathering"} `

func handlerWithValue(value int64) *Handler {
	return NewHandler(func(w *exposition.Writer, _ *http.Request) { w.Gauge("a", "x", value) })
}

func scrape(h *Handler, header http.Header) *httptest.ResponseRecorder {
	return scrapeFrom(h, "192.0.2.1:1", header)
}

func scrapeFrom(h *Handler, address string, header http.Header) *httptest.ResponseRecorder {
	r := httptest.NewRequest(http.MethodGet, "/metrics", nil)
	r.RemoteAddr = address
	r.Header = header
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

// expectLines checks that a scrape succeeds, and has each of the lines once.
func expectLines(t *testing.T, h *Handler, lines ...string) {
	t.Helper()
	resp := scrape(h, nil)
	if resp.Code != http.StatusOK {
		t.Fatalf("status %d: %s", resp.Code, resp.Body)
	}
	for _, line := range lines {
		if n := strings.Count(resp.Body.String(), "\n"+line+"\n"); n != 1 {
			t.Errorf("%q occurs %d times in\n%s", line, n, resp.Body)
		}
	}
}

func TestScrapeHasRuntimeAndProcessMetrics(t *testing.T) {
	families := []string{
		"go_info gauge", "go_goroutines gauge", "go_threads_max gauge", "go_memstats_heap_alloc_bytes gauge",
		"go_memstats_sys_bytes gauge", "go_memstats_heap_objects gauge", "go_memstats_alloc_bytes_total counter",
		"go_gc_heap_goal_bytes gauge", "go_gc_cycles_total counter", "go_gc_cpu_seconds_total counter",
		"go_gc_duration_seconds summary", "process_cpu_seconds_total counter", "process_open_fds gauge",
		"process_max_fds gauge", "process_start_time_seconds gauge",
	}
	if runtime.GOOS == "linux" {
		families = append(families, "process_resident_memory_bytes gauge")
	}
	h := handlerWithValue(1)
	for _, family := range families {
		expectLines(t, h, "# TYPE "+family, gatherErrors+"0")
	}
}

func TestScrapeIsCompressedOnRequest(t *testing.T) {
	resp := scrape(handlerWithValue(7), http.Header{"Accept-Encoding": {"gzip"}})
	if got := resp.Header().Get("Content-Encoding"); got != "gzip" {
		t.Fatalf("the encoding is %q", got)
	}
	r, err := gzip.NewReader(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(r)
	if err != nil || !strings.Contains(string(text), "\na 7\n") {
		t.Errorf("%v\n%s", err, text)
	}
}

func TestAcceptsGzip(t *testing.T) {
	for value, want := range map[string]bool{"": false, "zstd": false, "gzip;q=0": false, "br, GZIP": true, "gzip; q=0.5, br": true} {
		if got := acceptsGzip(http.Header{"Accept-Encoding": {value}}); got != want {
			t.Errorf("%q: %t", value, got)
		}
	}
}

func TestEveryScraperGetsTheTextFormat(t *testing.T) {
	for _, accept := range []string{"", "application/openmetrics-text;version=1.0.0", string(expfmt.NewFormat(expfmt.TypeProtoDelim))} {
		resp := scrape(handlerWithValue(7), http.Header{"Accept": {accept}})
		format := expfmt.ResponseFormat(resp.Header())
		err := expfmt.NewDecoder(resp.Body, format).Decode(new(dto.MetricFamily))
		if err != nil || format.FormatType() != expfmt.TypeTextPlain {
			t.Errorf("Accept %q: format %q, %v", accept, format, err)
		}
	}
}

func TestLabelValuesOfClientsDoNotFailAScrape(t *testing.T) {
	h := NewHandler(func(w *exposition.Writer, _ *http.Request) {
		w.Gauge("lag", "x")
		for _, group := range []string{"g\xff", "twice", "g\xfe", "", "g\uFFFD", "twice", "\"} 1\n"} {
			w.Int(1, "group", group)
		}
	})
	expectLines(t, h, "lag{group=\"g\uFFFD\"} 1", `lag{group="twice"} 1`, `lag{group=""} 1`, `lag{group="\"} 1\n"} 1`)
	expectLines(t, h, gatherErrors+"0")
}

func TestConflictingFamilyIsLeftOutAndCounted(t *testing.T) {
	h := NewHandler(func(w *exposition.Writer, _ *http.Request) {
		w.Gauge("a", "x", 1)
		w.Gauge("a", "x", 1)
		w.Counter("a", "x", 1)
		w.Gauge("b", "x", 2)
	})
	expectLines(t, h, "a 1", "b 2")
	expectLines(t, h, gatherErrors+"1")
}

func TestHandlersShareNoRegistry(t *testing.T) {
	first, second := handlerWithValue(1), handlerWithValue(2)
	expectLines(t, first, "a 1")
	expectLines(t, second, "a 2")
	families, err := prometheus.DefaultGatherer.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if name := f.GetName(); !strings.HasPrefix(name, "go_") && !strings.HasPrefix(name, "process_") {
			t.Errorf("%s is in the default registry", name)
		}
	}
}

func TestConcurrentScrapesAreBounded(t *testing.T) {
	entered, release := make(chan struct{}), make(chan struct{})
	h := NewHandler(func(w *exposition.Writer, r *http.Request) {
		if r.Header.Get("Block") != "" {
			entered <- struct{}{}
			<-release
		}
		w.Gauge("a", "x", 1)
	})
	var running sync.WaitGroup
	block := func(address string) {
		running.Go(func() { scrapeFrom(h, address, http.Header{"Block": {"yes"}}) })
		<-entered
	}
	expectStatus := func(address string, want int) {
		t.Helper()
		if got := scrapeFrom(h, address, nil).Code; got != want {
			t.Errorf("a scrape from %s has status %d, want %d", address, got, want)
		}
	}
	block("192.0.2.1:1")
	block("192.0.2.1:2")
	expectStatus("192.0.2.1:3", http.StatusServiceUnavailable)
	expectStatus("192.0.2.2:1", http.StatusOK)
	block("[2001:db8::1]:1")
	expectStatus("[2001:db8::2]:1", http.StatusServiceUnavailable)
	block("192.0.2.2:1")
	expectStatus("192.0.2.3:1", http.StatusServiceUnavailable)
	close(release)
	running.Wait()
	expectLines(t, h, "a 1")
}
