package prom

import (
	"net/http"
	"net/netip"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/barnabas-broker/barnabas/internal/base/exposition"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
)

// maxScrapes bounds the concurrent scrapes of a Handler, because each holds all series in memory. Further ones get
// status 503. One address gets at most half of them: a client that does not read holds its slot until the write timeout.
const maxScrapes = 4

// Handler serves scrapes. Each Handler has its own registry.
type Handler struct {
	write    func(*exposition.Writer, *http.Request)
	registry *prometheus.Registry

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

	var samples Samples
	h.write(samples.Writer(), r)
	samples.Runtime()
	// An invalid series is left out, and promhttp_metric_handler_errors_total counts the scrape. OpenMetrics stays off:
	// it would change the type of Kafka's counters whose names do not end in _total.
	opts := promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError, Registry: h.registry}
	promhttp.HandlerFor(prometheus.Gatherers{h.registry, &samples}, opts).ServeHTTP(w, r)
}
