package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// topClients is the number of clients in a sample of top.
const topClients = 20

var clientOrders = map[string]func(a, b trafficapi.Client) int{"error": trafficapi.CompareLastErrors, "cross-rack": trafficapi.CompareCrossRack}

func clientCommand() *command {
	order := "load"
	return &command{name: "client", summary: "show who uses the cluster, and how much", sub: []*command{{
		name: "list", args: "[TEXT]", maxArgs: 1, summary: "List clients with their rates and last errors, the busiest first",
		detail: "TEXT is a part of the client id, principal, host or software. Rates are averages of the last 15 to 30 seconds,\n" +
			"summed over the brokers. The cluster's own nodes come last. Needs Describe on the cluster.",
		flags: func(f *cmdline.FlagSet) {
			f.String(&order, "sort", 0, "ORDER", "load (the default), cross-rack, or error for the latest error first")
		},
		run: func(e *env, args []string) error {
			if order != "load" && clientOrders[order] == nil {
				return cmdline.Usagef("--sort takes load, cross-rack or error, not %q", order)
			}
			return e.withAdmin(func(ctx context.Context, a *admin) error {
				m, err := a.BrokerMetadata(ctx)
				if err != nil {
					return err
				}
				clients, unreported := ops.ListClients(ctx, a.AsClient(), m.Brokers.NodeIDs(), append(args, "")[0])
				if len(unreported) == len(m.Brokers) {
					return unreported.Err()
				}
				if err := unreported.Err(); err != nil {
					fmt.Fprintln(e.Stderr, "barnabas: warning: clients may be missing, and rates too low:", incident.Reason(err))
				}
				if compare := clientOrders[order]; compare != nil {
					slices.SortStableFunc(clients, func(a, b trafficapi.Client) int { return compare(b, a) })
				}
				return e.show(clients, clientTable(clients).writeTo)
			})
		},
	}}}
}

func clientTable(clients []trafficapi.Client) *table {
	t := newTable("CLIENT ID", "PRINCIPAL", "HOST", ">IN/S", ">OUT/S", ">REQUESTS/S", ">ERRORS/S", ">THROTTLED", ">CONNECTIONS", "SOFTWARE", "LAST ERROR")
	for _, c := range clients {
		t.addRow(c.Label(), c.Principal, c.Host, byteRateText(c.BytesIn), byteRateText(c.BytesOut), rateText(c.Requests), rateText(c.Errors),
			fmt.Sprintf("%.0f%%", math.Ceil(100*c.Throttle)), formatNumber(c.Connections), c.Software+" "+c.Version, lastErrorText(c.LastError))
	}
	if !slices.ContainsFunc(clients, trafficapi.Client.HasRack) {
		return t
	}
	column := slices.Index(t.headings, "HOST") + 1
	t.headings = slices.Insert(t.headings, column, "RACK", ">CROSS-RACK/S")
	for i, c := range clients {
		rate := "-"
		if c.HasRack() {
			rate = byteRateText(c.CrossRack)
		}
		t.rows[i] = slices.Insert(t.rows[i], column, cmp.Or(c.Rack, "-"), rate)
	}
	return t
}

func lastErrorText(e *trafficapi.Error) string {
	if e == nil {
		return "-"
	}
	return fmt.Sprintf("%s, %v ago", e.Text(), max(0, time.Since(e.Time).Round(time.Second)))
}

func byteRateText(perSecond float64) string { return formatSize(int64(math.Ceil(perSecond))) }

// addClientsToSample adds nothing for a cluster of Apache Kafka, or for a user without the permission.
func (a *admin) addClientsToSample(ctx context.Context, s *topSample, brokers []ops.Broker) {
	live := ops.LiveIDs(brokers)
	clients, unreported := ops.ListClients(ctx, a.AsClient(), live, "")
	err := unreported.Err()
	if len(unreported) < len(live) {
		clients = slices.DeleteFunc(clients, func(c trafficapi.Client) bool { return c.IsNode })
		s.Clients = clients[:min(len(clients), topClients)]
	} else if errors.Is(err, adminapi.ErrNotSupported) || errors.Is(err, kerr.ClusterAuthorizationFailed) {
		return
	}
	if err != nil {
		s.Notices = append(s.Notices, "Clients may be missing, and their rates too low: "+incident.Reason(err))
	}
}

// writeTopicClients writes the writers and readers of a topic, if it has any.
func writeTopicClients(w io.Writer, clients *trafficapi.TopicClients) {
	if clients == nil || len(clients.Busiest) == 0 {
		return
	}
	t := newTable("CLIENT ID", "PRINCIPAL", "HOST", "ROLE", ">BYTES/S")
	for _, c := range clients.Busiest {
		role := "reads"
		if c.Writes {
			role = "writes"
		}
		t.addRow(c.ClientID, c.Principal, c.Host, role, byteRateText(c.Bytes))
	}
	fmt.Fprintln(w)
	if clients.IsPartial {
		fmt.Fprintln(w, "Clients may be missing: there are too many, or a broker has not reported.")
	}
	t.writeTo(w)
}
