package prom

import (
	"io"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/klauspost/compress/gzip"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/common/expfmt"

	"github.com/barnabas-broker/barnabas/internal/base/exposition"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
)

// maxScrapes bounds the concurrent scrapes of a Handler, because each takes CPU time and a few MiB. Further ones get
// status 503. One address gets at most half of them: a client that does not read holds its slot until the write timeout.
const maxScrapes = 4

// Handler serves scrapes. Each Handler has its own registry.
type Handler struct {
	write    func(*exposition.Writer, *http.Request)
	registry *prometheus.Registry

	failedGatherings, failedWrites atomic.Int64

	mu      sync.Mutex
	scrapes limit.FairShare[netip.Addr]
}

// NewHandler returns a Handler that calls write for each scrape, and adds the metrics of the runtime and the process.
func NewHandler(write func(*exposition.Writer, *http.Request)) *Handler {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return &Handler{write: write, registry: registry, scrapes: limit.FairShare[netip.Addr]{Max: maxScrapes / 2}}
}

func (h *Handler) tryAcquire(client netip.Addr) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.scrapes.Take(client)
}

func (h *Handler) release(client netip.Addr) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.scrapes.Add(client, -1)
}

// ServeHTTP implements http.Handler.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	from, _ := netip.ParseAddrPort(r.RemoteAddr) // requests without an address count as one client
	client := limit.NetworkOf(from.Addr())
	if !h.tryAcquire(client) {
		w.Header().Set("Retry-After", "1")
		http.Error(w, "too many scrapes at a time", http.StatusServiceUnavailable)
		return
	}
	defer h.release(client)

	// Scrapers choose their parser by the content type, and all have one for this format. Protobuf needs the size of a family before
	// its series. OpenMetrics would change the type of Kafka's counters whose names do not end in _total.
	w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
	if !acceptsGzip(r.Header) {
		h.writeText(w, r)
		return
	}
	w.Header().Set("Content-Encoding", "gzip")
	compressed, _ := gzip.NewWriterLevel(w, gzip.BestSpeed) // the level is valid
	h.writeText(compressed, r)
	_ = compressed.Close() // it fails only if the scraper has gone
}

func acceptsGzip(header http.Header) bool {
	for coding := range strings.SplitSeq(strings.ToLower(strings.Join(header.Values("Accept-Encoding"), ",")), ",") {
		name, weight, hasWeight := strings.Cut(strings.ReplaceAll(coding, " ", ""), ";q=")
		if name == "gzip" {
			q, _ := strconv.ParseFloat(weight, 64)
			return !hasWeight || q > 0
		}
	}
	return false
}

func (h *Handler) writeText(out io.Writer, r *http.Request) {
	families, gatherErr := h.registry.Gather() // after an error, it still returns the valid families
	for _, f := range families {
		if _, err := expfmt.MetricFamilyToText(out, f); err != nil {
			h.failedWrites.Add(1)
			return
		}
	}
	e := newEncoder(out)
	w := &exposition.Writer{Sink: e}
	WriteRuntime(w)
	w.Counter("promhttp_metric_handler_errors_total", "Scrapes that could not be sent (encoding), or that lack a family (gathering).")
	w.Int(h.failedWrites.Load(), "cause", "encoding")
	w.Int(h.failedGatherings.Load(), "cause", "gathering")
	h.write(w, r)
	e.flush()
	if gatherErr != nil || e.hasRepeats {
		h.failedGatherings.Add(1)
	}
	if e.Err() != nil {
		h.failedWrites.Add(1)
	}
}
