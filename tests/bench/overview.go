package main

import (
	"fmt"
	"os"
	"slices"
	"strings"
)

// overviewScenarios are those that only overviewRows need. produce-16k is the load of the peak memory.
const overviewScenarios = "start,idle,produce-16k,e2e,loaded,crash,steady-25-20ms,bill"

var (
	endToEndRow = row{"p99 end-to-end latency (1000 records/s)", endToEndFigure + ": p99", "ms", lower}
	farRow      = row{"median end-to-end latency with a 20 ms round trip between brokers (25 records/s)",
		steadyName(betweenCities, 25) + ": p50", "ms", lower}
)

// repeatedRows are in README's table, and in other tables of performancePage than its overview.
var repeatedRows = []row{
	{"produce throughput (16 KB requests)", "durable-16k: rate", "requests/s", higher},
	{"CPU time per JSON record (20,000 records/s, two consumer groups)", "durable-orders", "µs", lower},
}

// overviewRows returns the rows of the overview, with more rows for one broker.
func (r results) overviewRows(more ...row) []row {
	return slices.Concat([]row{
		{label: "One broker"},
		{"startup time, until the first acknowledged write", startFigure, "ms", lower},
		{"idle memory (RSS)", "idle RSS", "MB", lower},
		{"peak memory under load (RSS)", "peak RSS", "MB", lower},
		endToEndRow,
	}, more, []row{
		{label: "Three brokers, `acks=all`"},
		{"cross-zone traffic per JSON record (two consumer groups)", fastBill.name + ": all, with packet headers", "bytes", lower},
		{fmt.Sprintf("CPU time per record with that load (%d records/s)", r.EqualRate), fastBill.name + ": CPU time", "µs", lower},
		{"failover time after `kill -9` of a broker", "crash", "s", lower},
		farRow,
	})
}

func (r results) overviewSection() (string, error) { return r.overviewTable(r.overviewRows()) }

// readmeSection returns the headlines. The last row is the result of all tables that favors Apache Kafka most.
func (r results) readmeSection() (string, error) {
	return r.overviewTable(append(r.overviewRows(repeatedRows...), row{label: "The worst result for Barnabas"}, r.weakestRow()))
}

func (r results) overviewTable(rows []row) (string, error) {
	var b strings.Builder
	rounds := fmt.Sprintf("median (range) of %d rounds", r.Rounds)
	if r.Rounds == 1 {
		rounds = "one round"
	}
	fmt.Fprintf(&b, "| %s, on %d cores shared with the clients | Barnabas | Apache Kafka %s |\n|---|--:|--:|\n", rounds, r.Cores, r.Apache)
	for _, row := range rows {
		if row.figure == "" {
			fmt.Fprintf(&b, "| **%s** | | |\n", row.label)
			continue
		}
		c, err := r.compare(row.figure)
		if err != nil {
			return "", err
		}
		fmt.Fprintf(&b, "| %s, %s | %s | %s |\n", row.label, row.unit, c.ours.cell(), c.apache.cell())
	}
	return b.String(), nil
}

// warnOfBusyMachine warns of the latencies of the overview that include the wait for a core.
func (r results) warnOfBusyMachine() {
	for _, row := range []row{endToEndRow, farRow} {
		if c, err := r.compare(row.figure); err == nil && !c.hasHeadroom() {
			fmt.Fprintf(os.Stderr, "warning: less than a third of the machine was idle in a round of %q\n", row.label)
		}
	}
}

// weakestRow returns the row in which Barnabas leads least, or is behind most.
func (r results) weakestRow() (weakest row) {
	highestCost := 0.0
	for _, row := range slices.Concat(r.overviewRows(), durabilityRows, applicationRows()) {
		c, err := r.compare(row.figure)
		if err != nil { // a heading; a missing figure fails its own section
			continue
		}
		if cost := c.cost(row.better); cost > highestCost { // never true for NaN, as when both values are zero
			weakest, highestCost = row, cost
		}
	}
	return weakest
}
