package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// publishedApache is the release that -publish measures.
const publishedApache = peers.Apache44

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

// optionalRows returns the measured rows under a heading, or nothing. A saved run can be older than a row, or can have skipped it.
func (r results) optionalRows(heading string, rows ...row) []row {
	rows = r.measured(rows...)
	if len(rows) == 0 {
		return nil
	}
	return append([]row{{label: heading}}, rows...)
}

// measured returns those of the rows that the results have.
func (r results) measured(rows ...row) []row {
	return slices.DeleteFunc(rows, func(row row) bool { return !r.has(row.figure) })
}

func applicationRows() []row {
	rows := []row{{label: "Applications: CPU time for a record"}}
	for _, a := range applications {
		rows = append(rows, row{label: a.label, figure: a.name, unit: "µs", better: lower})
	}
	return rows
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

// syntheticRows are those of prepared requests, and of a broker without load. One is published only if it is the worst of its run.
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
