package cli

import (
	"context"
	"io"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// latencyRow is a broker in the output of `cluster latency`.
type latencyRow struct {
	ops.BrokerLatency
	Error string `json:"error,omitempty"`
}

func clusterLatencyCommand() *command {
	var allAPIs bool
	return &command{
		name: "latency", summary: "Show the latency and errors of requests, and the delays of followers and disks",
		detail: `
The times are means of the last 30 to 60 seconds. QUEUE is the wait for memory, LOCAL the broker's own work, REMOTE the
wait for followers, a sync or new records, and SEND the wait for earlier responses and for the socket. A slow follower
has a high delay at every leader. The command needs Describe on the cluster.`,
		flags: func(f *cmdline.FlagSet) {
			f.Bool(&allAPIs, "all", 0, "show every API, not only the main ones and those with errors; JSON always has all")
		},
		runConnected: func(ctx context.Context, a *admin, _ []string) error {
			brokers, err := a.Cluster().Latencies(ctx)
			if err != nil {
				return err
			}
			if len(brokers) > 0 && !slices.ContainsFunc(brokers, func(b ops.BrokerLatency) bool { return b.Err == nil }) {
				return session.WrapFailure(brokers[0].Err, "cannot get the latency of broker %d", brokers[0].Broker)
			}
			rows := make([]latencyRow, len(brokers))
			for i, b := range brokers {
				rows[i].BrokerLatency = b
				if b.Err != nil {
					rows[i].Error = b.Err.Error()
				}
			}
			return a.show(rows, func(w io.Writer) { writeLatencies(w, brokers, allAPIs) })
		},
	}
}

func writeLatencies(w io.Writer, brokers []ops.BrokerLatency, allAPIs bool) {
	ms := ops.FormatMillis
	requests := newTable(">BROKER", "API", ">REQUESTS", ">P99 BELOW", ">MEAN", ">QUEUE", ">LOCAL", ">REMOTE", ">SEND", "ERRORS")
	followers := newTable(">LEADER", ">FOLLOWER", ">RECORDS", ">DELAY")
	disks := newTable(">BROKER", ">PAUSED", ">DISK DELAY", "DIRECTORY")
	missing := newTable(">BROKER", "NOT KNOWN, BECAUSE")
	for _, b := range brokers {
		id := formatNumber(b.Broker)
		if b.Err != nil {
			missing.addRow(id, b.Err.Error())
			continue
		}
		shown := b.Requests
		if !allAPIs {
			shown = b.MainRequests()
		}
		for _, r := range shown {
			p99 := "-"
			if r.P99BelowMs != nil {
				p99 = ms(*r.P99BelowMs)
			}
			requests.addRow(id, r.API, formatNumber(r.Count), p99, ms(r.TotalMs), ms(r.RequestQueueMs), ms(r.LocalMs), ms(r.RemoteMs),
				ms(r.ResponseQueueMs+r.ResponseSendMs), session.TextOrDash(ops.FormatErrorCounts(r.Errors)))
		}
		for _, f := range b.Followers {
			followers.addRow(id, formatNumber(f.Follower), formatNumber(f.Records), ms(f.DelayMs))
		}
		paused := "-"
		if b.PausedPercent != nil {
			paused = formatNumber(*b.PausedPercent) + "%"
		}
		for _, d := range b.Disks {
			disks.addRow(id, paused, ms(d.DelayMs), d.Dir)
		}
	}
	others := slices.DeleteFunc([]*table{followers, disks, missing}, func(t *table) bool { return len(t.rows) == 0 })
	asSections(append([]*table{requests}, others...), (*table).writeTo)(w)
}
