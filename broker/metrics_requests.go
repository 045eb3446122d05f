package broker

import (
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/internal/base/exposition"
	"github.com/barnabas-broker/barnabas/protocol"
)

// eachUsedAPI calls fn for each API that has received requests. Like Apache Kafka, it reports Fetch requests a second time, split
// into FetchConsumer and FetchFollower.
func (b *Broker) eachUsedAPI(fn func(name string, a *network.APIMetrics)) {
	for i := range b.table {
		if a := &b.Sockets.Metrics.APIs[network.Slot(b.table[i].Key)]; a.Requests() > 0 {
			fn(b.table[i].Name, a)
		}
	}
	if a := &b.fetches.ByConsumers; a.Requests() > 0 {
		fn("FetchConsumer", a)
	}
	if a := &b.fetches.ByFollowers; a.Requests() > 0 {
		fn("FetchFollower", a)
	}
}

// RequestTotals returns the sums of each API that has received requests.
func (b *Broker) RequestTotals() (all []network.Totals) {
	b.eachUsedAPI(func(name string, a *network.APIMetrics) { all = append(all, a.Totals(name)) })
	return all
}

// ProduceTotals returns the number of finished Produce requests, and the sum of their times.
func (b *Broker) ProduceTotals() (count int64, totalMs float64) {
	t := b.Sockets.Metrics.APIs[protocol.KeyProduce].Totals("")
	return t.Count, t.TotalMs()
}

// phaseMetrics has Apache Kafka's names of the phases.
var phaseMetrics = [network.Phases]struct{ name, help string }{
	network.RequestQueue:  {"requestqueuetimems", "Milliseconds that requests waited for memory, or for their turn to build a large response."},
	network.Local:         {"localtimems", "Milliseconds in the handler. That includes appends, but no wait for another node."},
	network.Remote:        {"remotetimems", "Milliseconds that requests waited for followers, a sync, new records, the controller, a coordinator or other members."},
	network.ResponseQueue: {"responsequeuetimems", "Milliseconds that responses waited for those of earlier requests on their connection."},
	network.ResponseSend:  {"responsesendtimems", "Milliseconds until the socket had taken the responses."},
}

// writeRequestTotals writes the times, sizes and error codes of finished requests.
func writeRequestTotals(w *exposition.Writer, all []network.Totals) {
	const prefix = "kafka_network_requestmetrics_"
	summary := func(name, help string, sum func(*network.Totals) float64) {
		w.Summary(prefix+name, help)
		for i := range all {
			w.Total(all[i].Count, sum(&all[i]), "request", all[i].Name)
		}
	}
	summary("totaltimems", "Milliseconds from reading a request to writing its response to the socket: the sum of the next five.", (*network.Totals).TotalMs)
	for phase, m := range phaseMetrics {
		summary(m.name, m.help, func(t *network.Totals) float64 { return t.Millis[phase] })
	}
	summary("throttletimems", "Milliseconds for which quotas throttled the clients after their requests.", func(t *network.Totals) float64 { return t.ThrottleMs })
	summary("requestbytes", "Bytes of requests.", func(t *network.Totals) float64 { return float64(t.RequestBytes) })
	w.Counter(prefix+"errors_total", "Error codes in responses, with NONE: one for each partition or other entry. Fetch is not split here.")
	for i := range all {
		for code, n := range all[i].Codes {
			w.Int(n, "request", all[i].Name, "error", code.Error())
		}
	}
}
