package exposition

import (
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"golang.org/x/sync/semaphore"
)

// maxScrapes bounds the concurrent scrapes of a Handler, because each holds all series in memory. Further ones get
// status 503.
const maxScrapes = 4

// Handler serves scrapes. Each Handler has its own registry.
type Handler struct {
	write    func(*Writer, *http.Request)
	registry *prometheus.Registry
	scrapes  *semaphore.Weighted
}

// NewHandler returns a Handler that calls write for each scrape, and adds the metrics of the runtime and the process.
func NewHandler(write func(*Writer, *http.Request)) *Handler {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return &Handler{write: write, registry: registry, scrapes: semaphore.NewWeighted(maxScrapes)}
}

// ServeHTTP implements http.Handler.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !h.scrapes.TryAcquire(1) {
		w.Header().Set("Retry-After", "1")
		http.Error(w, "too many scrapes at a time", http.StatusServiceUnavailable)
		return
	}
	defer h.scrapes.Release(1)

	var samples Writer
	h.write(&samples, r)
	samples.Runtime()
	// An invalid series is left out, and promhttp_metric_handler_errors_total counts the scrape. OpenMetrics stays off:
	// it would change the type of Kafka's counters whose names do not end in _total.
	opts := promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError, Registry: h.registry}
	promhttp.HandlerFor(prometheus.Gatherers{h.registry, &samples}, opts).ServeHTTP(w, r)
}
