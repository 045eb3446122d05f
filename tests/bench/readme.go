package main

import (
	"fmt"
	"os"
	"slices"
	"strings"
)

// readmeScenarios are those of -publish readme. They include the worst row of performancePage.
const readmeScenarios = "start,idle,produce-16k,e2e,loaded,crash,steady-25-20ms,bill,durable-single,durable-wide"

var (
	endToEndRow = row{"p99 end-to-end latency (1000 records/s)", endToEndFigure + ": p99", "ms", lower}
	farRow      = row{"median end-to-end latency with a 20 ms round trip between brokers (25 records/s)",
		steadyName(betweenCities, 25) + ": p50", "ms", lower}
)

func (r results) readmeRows() []row {
	return []row{
		{label: "One broker"},
		{"startup time, until the first acknowledged write", startFigure, "ms", lower},
		{"idle memory (RSS)", "idle RSS", "MB", lower},
		{"peak memory under load (RSS)", "peak RSS", "MB", lower},
		{"produce throughput (16 KB requests)", produce16KFigure + ": rate", "MB/s", higher},
		endToEndRow,
		{label: "Three brokers, `acks=all`"},
		{"cross-zone traffic per JSON record (two consumer groups)", fastBill.name + ": all, with packet headers", "bytes", lower},
		{fmt.Sprintf("CPU time per record with that load (%d records/s)", r.EqualRate), fastBill.name + ": CPU time", "µs", lower},
		{"failover time after `kill -9` of a broker", "crash", "s", lower},
		farRow,
	}
}

// readmeSection returns the table that README.md repeats, and a line that names its run. The last row is the result that favors Apache Kafka most.
func (r results) readmeSection() (string, error) {
	var b strings.Builder
	rounds := fmt.Sprintf("median (range) of %d rounds", r.Rounds)
	if r.Rounds == 1 {
		rounds = "one round"
	}
	fmt.Fprintf(&b, "| %s, on %d cores shared with the clients | Barnabas | Apache Kafka %s |\n|---|--:|--:|\n", rounds, r.Cores, r.Apache)
	for _, row := range slices.Concat(r.readmeRows(), []row{{label: "The worst result for Barnabas"}, r.weakestRow()}) {
		switch {
		case row.figure == "":
			fmt.Fprintf(&b, "| **%s** | | |\n", row.label)
		case r.has(row.figure): // a row can be newer than the saved run
			c, err := r.compare(row.figure)
			if err != nil {
				return "", err
			}
			fmt.Fprintf(&b, "| %s, %s | %s | %s |\n", row.label, row.unit, c.ours.cell(), c.apache.cell())
		}
	}
	fmt.Fprintf(&b, "\nAll rows are from one run on %s, with Barnabas at commit %s.\n", r.Date, r.Commit)
	return b.String(), nil
}

// checkReadmeRows returns an error if a new run lacks a row. It warns of latencies that include the wait for a core.
func (r results) checkReadmeRows() error {
	for _, row := range r.readmeRows() {
		if row.figure == "" {
			continue
		}
		c, err := r.compare(row.figure)
		if err != nil {
			return err
		}
		if (row == endToEndRow || row == farRow) && !c.hasHeadroom() {
			fmt.Fprintf(os.Stderr, "warning: less than a third of the machine was idle in a round of %q\n", row.label)
		}
	}
	return nil
}

// weakestRow returns the measured row in which Barnabas leads least, or is behind most. Its label includes the heading above it.
func (r results) weakestRow() (weakest row) {
	heading, highestCost := "", 0.0
	for _, row := range slices.Concat(applicationRows(), r.durabilityRows(), r.syntheticRows(), r.readmeRows(), distanceRows()) {
		if row.figure == "" {
			heading = row.label
		}
		c, err := r.compare(row.figure)
		if err != nil {
			continue
		}
		if cost := c.cost(row.better); cost > highestCost { // never true for NaN, as when both values are zero
			weakest, highestCost = row, cost
			weakest.label = heading + ": " + row.label
		}
	}
	return weakest
}
