package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// What -publish measures.
const (
	publishedApache = peers.Apache44
	brokerScenarios = "start,idle,produce-16k,produce-1m,produce-one,fetch,e2e,fan-out,equal-rate,loaded,partitions,kill"
	bulkScenarios   = "light-alone,light-bulk-4,light-bulk-16"
)

// row is a line of a published table, or a pair of bars in a chart. The choice of rows does not depend on which broker is better.
type row struct {
	label  string
	figure string // the name under which a scenario adds it; "" for a heading
	unit   string
	better direction
}

// direction says which of two values is the better one.
type direction int

const (
	notComparable direction = iota // the row describes the load
	lower
	higher
)

// Names of figures, or their beginnings.
const (
	produce16KFigure = "produce 16 KB, 4×5"
	produce1MFigure  = "produce 1 MB, 2×3"
	produceOneFigure = "produce one 100 B record, "
	fetch1MFigure    = "fetch 1024 KB, 4 connections"
	fetch16KFigure   = "fetch 16 KB, 4 connections"
	endToEndFigure   = "end to end at 1,000/s"
	fanOutFigure     = "50 consumers, 200/s"
)

// pageRows are the rows of performancePage in which two brokers are compared.
func (r results) pageRows() []row {
	return slices.Concat(applicationRows(), r.durabilityRows(), r.busyRows(), r.syntheticRows(), r.groupRows())
}

func (r results) groupRows() []row { return r.optionalRows("Consumer groups", joinRow, leaveRow) }

// optionalRows returns the measured rows under a heading, or nothing. A saved run can be older than a row, or can have skipped it.
func (r results) optionalRows(heading string, rows ...row) []row {
	rows = r.measured(rows...)
	if len(rows) == 0 {
		return nil
	}
	return append([]row{{label: heading}}, rows...)
}

func (r results) busyRows() []row {
	var rows []row
	for _, s := range busyScenarios {
		rows = append(rows, row{s.label + ": p50", s.name + ": p50", "ms", lower}, row{s.label + ": p99", s.name + ": p99", "ms", lower})
		if s.name != aloneScenario {
			rows = append(rows, row{s.label + ": rate of that work", s.name + ": rate of the work", "MB/s", higher})
		}
	}
	return r.optionalRows("A light application on a broker with one core, producer to consumer", rows...)
}

var (
	joinRow  = row{"partitions have no reader when a member joins a KIP-848 group", joinFigure, "s", lower}
	leaveRow = row{"partitions have no reader when a member leaves a KIP-848 group", leaveFigure, "s", lower}
)

// measured returns those of the rows that the results have.
func (r results) measured(rows ...row) []row {
	return slices.DeleteFunc(rows, func(row row) bool { return !r.has(row.figure) })
}

func applicationRows() []row {
	cost := []row{{label: "Applications: CPU time for a record"}}
	latency := []row{{label: "Applications: producer to consumer, p99"}}
	for _, a := range applications {
		cost = append(cost, row{label: a.label, figure: a.name, unit: "µs", better: lower})
		if a.groups > 0 {
			latency = append(latency, row{label: a.label, figure: a.name + ": p99", unit: "ms", better: lower})
		}
	}
	return slices.Concat(cost, latency, []row{
		{label: "`kill -9` of one of three nodes"},
		{"until all partitions take writes", "crash", "s", lower},
		{"if the node also led the quorum", "crash-leader", "s", lower},
	})
}

func distanceRows() (rows []row) {
	for _, d := range distances {
		for _, rate := range d.steadyRates {
			rows = append(rows, steadyRows(d.roundTrip, rate)...)
		}
		if d.hasHighest {
			rows = append(rows, highestRow(d.roundTrip))
		}
	}
	return rows
}

func transactionRows() (rows []row) {
	for _, d := range distances {
		for _, l := range d.transactions {
			if l == manyTransactions {
				rows = append(rows, row{apart(d.roundTrip) + l.label, l.nameAt(d.roundTrip) + ": rate", "per second", higher})
				continue
			}
			rows = append(rows, l.row(d.roundTrip, "written"), l.row(d.roundTrip, "committed"), l.row(d.roundTrip, "visible"))
		}
	}
	return rows
}

func apart(roundTrip time.Duration) string {
	return fmt.Sprintf("%d ms apart, ", roundTrip.Milliseconds())
}

func steadyRows(roundTrip time.Duration, rate int) []row {
	label, name := fmt.Sprint(apart(roundTrip), rate, " records a second, producer to consumer"), steadyName(roundTrip, rate)
	return []row{{label + ": p50", name + ": p50", "ms", lower}, {label + ": p99", name + ": p99", "ms", lower}}
}

func highestRow(roundTrip time.Duration) row {
	return row{apart(roundTrip) + "one partition, highest rate", highestName(roundTrip), "MB/s", higher}
}

func (l transactionLoad) row(roundTrip time.Duration, step string) row {
	return row{apart(roundTrip) + l.label + ": " + step, l.nameAt(roundTrip) + ": " + step, "ms", lower}
}

// syntheticRows are those of prepared requests, and of a broker without load.
func (r results) syntheticRows() []row {
	paced := fmt.Sprintf("produce, %d requests of 16 KB a second", r.EqualRate)
	return []row{
		{label: "CPU time"},
		{"idle", "idle CPU", "% of a core", lower},
		{"produce, 16 KB requests", produce16KFigure, "s per GB", lower},
		{"produce, 1 MB requests", produce1MFigure, "s per GB", lower},
		{"produce one record, 1 connection", produceOneFigure + "1×5", "µs", lower},
		{"produce one record, 16 connections", produceOneFigure + "16×5", "µs", lower},
		{"produce one record, 256 connections", produceOneFigure + "256×1", "µs", lower},
		{"fetch, 16 KB requests", fetch16KFigure, "s per GB", lower},
		{"fetch, 1 MB requests", fetch1MFigure, "s per GB", lower},
		{"deliver a record to one of 50 consumers", fanOutFigure, "µs", lower},

		{label: "Highest rate"},
		{"produce, 16 KB requests", produce16KFigure + ": rate", "MB/s", higher},
		{"produce, 1 MB requests", produce1MFigure + ": rate", "MB/s", higher},
		{"produce one record, 1 connection", produceOneFigure + "1×5: rate", "requests/s", higher},
		{"produce one record, 16 connections", produceOneFigure + "16×5: rate", "requests/s", higher},
		{"produce one record, 256 connections", produceOneFigure + "256×1: rate", "requests/s", higher},
		{"fetch, 16 KB requests", fetch16KFigure + ": rate", "MB/s", higher},
		{"fetch, 1 MB requests", fetch1MFigure + ": rate", "MB/s", higher},

		{label: "Latency at the same rate"},
		{"end-to-end p50 (1000 records/s)", endToEndFigure + ": p50", "ms", lower},
		{"end-to-end p99 (1000 records/s)", endToEndFigure + ": p99", "ms", lower},
		{"end-to-end p99.9 (1000 records/s)", endToEndFigure + ": p99.9", "ms", lower},
		{"end-to-end p50 (200 records/s, 50 consumers)", fanOutFigure + ": p50", "ms", lower},
		{"end-to-end p99 (200 records/s, 50 consumers)", fanOutFigure + ": p99", "ms", lower},
		{paced + ": p50", equalRateFigure(r.EqualRate) + ": p50", "ms", lower},
		{paced + ": p99", equalRateFigure(r.EqualRate) + ": p99", "ms", lower},

		{label: "Latency at each broker's highest rate"},
		{"produce, 16 KB requests: p99", produce16KFigure + ": p99", "ms", lower},
		{"produce, 1 MB requests: p99", produce1MFigure + ": p99", "ms", lower},
		{"produce one record, 1 connection: p99", produceOneFigure + "1×5: p99", "ms", lower},
		{"produce one record, 16 connections: p99", produceOneFigure + "16×5: p99", "ms", lower},
		{"produce one record, 256 connections: p99", produceOneFigure + "256×1: p99", "ms", lower},

		{label: "Memory"},
		{"idle, resident", "idle RSS", "MB", lower},
		{"idle, anonymous", "idle anonymous memory", "MB", lower},
		{"highest under load, resident", "peak RSS", "MB", lower},
		{"after the loads, anonymous", "anonymous memory after load", "MB", lower},

		{label: "Start and stop"},
		{"start to the first acknowledged record", startFigure, "ms", lower},
		{"stop when idle", "stop, idle", "ms", lower},
		{r.killLabel(), killFigure(r.FillBytes) + ": all partitions", "s", lower},
		{"acknowledged records that are missing after it", killFigure(r.FillBytes) + ": acknowledged records missing", "records", lower},

		{label: "Many partitions"},
		{"size of the topic", "many partitions", "partitions", notComparable},
		{"create", "many partitions: create", "s", lower},
		{"stop", "many partitions: stop", "s", lower},
		{"start", "many partitions: restart", "s", lower},
		{"start after `kill -9`", "many partitions: restart after kill -9", "s", lower},
		{"open files", "many partitions: open files", "files", lower},
		{"anonymous memory for each partition", "many partitions: anonymous memory each", "KB", lower},
	}
}

func (r results) killLabel() string {
	return fmt.Sprintf("start after `kill -9` with %g GB on disk", float64(r.FillBytes)/1e9)
}

func (r results) applicationCharts() []chart {
	return []chart{
		{"applications.svg", "Loads of applications, µs of CPU time for a record", []row{
			{label: "12 partitions, franz-go", figure: "orders"},
			{label: "12 partitions, Java", figure: "orders-java"},
			{label: "12 partitions, librdkafka", figure: "orders-librdkafka"},
			{label: "500 partitions, franz-go", figure: "wide"},
			{label: "500 partitions, Java", figure: "wide-java"},
			{label: "500 partitions, librdkafka", figure: "wide-librdkafka"},
		}},
	}
}

func (r results) brokerCharts() []chart {
	paced := fmt.Sprintf("produce 16 KB, %d/s", r.EqualRate)
	return []chart{
		{"cpu-time.svg", "CPU time, seconds per GB", []row{
			{label: "produce, 16 KB requests", figure: produce16KFigure},
			{label: "produce, 1 MB requests", figure: produce1MFigure},
			{label: "fetch, 16 KB requests", figure: fetch16KFigure},
			{label: "fetch, 1 MB requests", figure: fetch1MFigure},
		}},
		{"latency.svg", "Latency at the same rate, milliseconds", []row{
			{label: "to 1 consumer, 1000/s: p50", figure: endToEndFigure + ": p50"},
			{label: "to 1 consumer, 1000/s: p99", figure: endToEndFigure + ": p99"},
			{label: "to 50 consumers, 200/s: p50", figure: fanOutFigure + ": p50"},
			{label: "to 50 consumers, 200/s: p99", figure: fanOutFigure + ": p99"},
			{label: paced + ": p50", figure: equalRateFigure(r.EqualRate) + ": p50"},
			{label: paced + ": p99", figure: equalRateFigure(r.EqualRate) + ": p99"},
		}},
		{"memory.svg", "Resident memory, MB", []row{
			{label: "idle", figure: "idle RSS"},
			{label: "highest under load", figure: "peak RSS"},
		}},
	}
}
