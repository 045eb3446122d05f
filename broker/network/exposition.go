package network

import (
	"strconv"

	"github.com/barnabas-broker/barnabas/internal/base/exposition"
)

// WriteRequestMetrics writes the metrics of each API, and the metrics of the memory for requests and responses. eachAPI must call its
// argument once for each API that is to be included. WriteRequestMetrics calls eachAPI several times.
func (s *Server) WriteRequestMetrics(w *exposition.Writer, eachAPI func(func(name string, a *APIMetrics))) {
	w.Counter("kafka_network_requestmetrics_requests_total",
		"Requests by API and version. Fetch requests are also counted under FetchConsumer and FetchFollower, here and in the other metrics by API.")
	eachAPI(func(name string, a *APIMetrics) {
		for version := range a.Versions {
			n := a.Versions[version].Load()
			if n == 0 {
				continue
			}
			label := strconv.Itoa(version)
			if version == len(a.Versions)-1 {
				label = "other"
			}
			w.Int(n, "request", name, "version", label)
		}
	})
	var totals []Totals
	eachAPI(func(name string, a *APIMetrics) { totals = append(totals, a.Totals(name)) })
	writeRequestTotals(w, totals)
	w.Gauge("barnabas_broker_requests_in_flight", "Requests that have been read but have no response yet, including delayed ones such as waiting fetches.")
	eachAPI(func(name string, a *APIMetrics) { w.Int(a.InFlight(), "api", name) })
	bounds := make([]float64, len(LatencyBuckets))
	for i, bound := range LatencyBuckets {
		bounds[i] = bound.Seconds()
	}
	counts := make([]int64, len(LatencyBuckets)+1)
	w.Histogram("barnabas_broker_request_duration_seconds",
		"Time from reading a request until its response is ready for the socket, including intended delays such as a fetch's wait.")
	eachAPI(func(name string, a *APIMetrics) {
		for i := range counts {
			counts[i] = a.Buckets[i].Load()
		}
		w.Buckets(bounds, counts, float64(a.Micros.Load())/1e6, "api", name)
	})
	w.Gauge("kafka_network_socketserver_memorypoolavailable", "Bytes of memory still available for decoded requests.",
		max(0, s.Memory.Limit()-s.Memory.Held()))
	w.Gauge("kafka_network_socketserver_memorypoolused", "Bytes of memory used by decoded requests.", s.WorkBytes())
	responses := s.ResponseUsage()
	w.Gauge("barnabas_broker_response_memory_bytes", "Bytes of memory reserved for large responses, without their records.", responses.HeldBytes)
	w.Gauge("barnabas_broker_response_memory_waiting_requests", "Requests that wait for memory for their responses.", int64(responses.Waiting))
}

// phaseMetrics gives Apache Kafka's metric name and a help text for each phase.
var phaseMetrics = [Phases]struct{ name, help string }{
	RequestQueue:  {"requestqueuetimems", "Milliseconds that requests waited for memory, or for their turn to build a large response."},
	Local:         {"localtimems", "Milliseconds in the handler. That includes appends, but no wait for another node."},
	Remote:        {"remotetimems", "Milliseconds that requests waited for followers, a sync, new records, the controller, a coordinator or other members."},
	ResponseQueue: {"responsequeuetimems", "Milliseconds that responses waited for those of earlier requests on their connection."},
	ResponseSend:  {"responsesendtimems", "Milliseconds until the socket had taken the responses."},
}

// writeRequestTotals writes the times, sizes and error codes of finished requests.
func writeRequestTotals(w *exposition.Writer, all []Totals) {
	const prefix = "kafka_network_requestmetrics_"
	summary := func(name, help string, sum func(*Totals) float64) {
		w.Summary(prefix+name, help)
		for i := range all {
			w.Total(all[i].Count, sum(&all[i]), "request", all[i].Name)
		}
	}
	summary("totaltimems", "Milliseconds from reading a request to writing its response to the socket: the sum of the next five.", (*Totals).TotalMs)
	for phase, m := range phaseMetrics {
		summary(m.name, m.help, func(t *Totals) float64 { return t.Millis[phase] })
	}
	summary("throttletimems", "Milliseconds for which quotas throttled the clients after their requests.", func(t *Totals) float64 { return t.ThrottleMs })
	summary("requestbytes", "Bytes of requests.", func(t *Totals) float64 { return float64(t.RequestBytes) })
	w.Counter(prefix+"errors_total", "Error codes in responses, with NONE: one for each partition or other entry. Fetch is not split here.")
	for i := range all {
		for code, n := range all[i].Codes {
			w.Int(n, "request", all[i].Name, "error", code.Error())
		}
	}
}
