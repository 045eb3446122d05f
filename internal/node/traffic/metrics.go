package traffic

import (
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
	"github.com/barnabas-broker/barnabas/internal/base/exposition"
)

// maxSeries is how many clients have series of their own.
const maxSeries = 50

// WriteMetrics writes the rates of the busiest clients, if detailed is true.
func (s *Service) WriteMetrics(w *exposition.Writer, detailed bool) {
	if !detailed {
		return
	}
	clients := seriesOf(s.opts.Clients.Clients(time.Now()))
	write := func(name, help string, value func(trafficapi.Client) float64) {
		w.Gauge(name, help)
		for _, c := range clients {
			w.Float(value(c), "user", c.Principal, "client_id", c.ClientID)
		}
	}
	write("kafka_server_produce_byte_rate", "Bytes of Produce requests per second, for the 50 busiest clients; (many) adds up the others. Needs no quota.",
		func(c trafficapi.Client) float64 { return c.Produced })
	write("kafka_server_fetch_byte_rate", "Bytes of Fetch and ShareFetch responses per second, for the same clients.",
		func(c trafficapi.Client) float64 { return c.Fetched })
	write("barnabas_client_request_rate", "Requests per second, for the same clients.", func(c trafficapi.Client) float64 { return c.Requests })
	write("barnabas_client_error_rate", "Responses with an error code per second, for the same clients.", func(c trafficapi.Client) float64 { return c.Errors })
	write("barnabas_client_throttle_ratio", "Seconds of throttle time per second, for the same clients.", func(c trafficapi.Client) float64 { return c.Throttle })
}

// seriesOf adds up the hosts of each application, and all applications but the busiest. A new client id gets no series yet, because
// a database keeps each series that it has ever seen.
func seriesOf(clients []trafficapi.Client) []trafficapi.Client {
	clients = slices.DeleteFunc(clients, func(c trafficapi.Client) bool { return c.IsNode })
	for i := range clients {
		c := &clients[i]
		c.Principal, c.Host = strings.TrimPrefix(c.Principal, "User:"), ""
		if c.IsNew {
			c.ClientID = trafficapi.Many
		}
	}
	clients = trafficapi.SumClients(clients)
	for i := maxSeries; i < len(clients); i++ {
		clients[i].Name = trafficapi.Name{Principal: trafficapi.Many, ClientID: trafficapi.Many}
	}
	return trafficapi.SumClients(clients)
}
