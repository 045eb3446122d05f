package main

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"text/tabwriter"
	"time"
)

// cost is what one run of a scenario has taken.
type cost struct {
	wall             time.Duration
	command, brokers time.Duration // CPU time; that of the benchmark's own HTTP and Kafka clients is left out
	memory           int64         // the resident bytes of the command, at its peak
	records          int           // that it has written, if these are not all
}

func (c cost) cpu() time.Duration { return c.command + c.brokers }

func byWall(a, b cost) int { return cmp.Compare(a.wall, b.wall) }

// results has the runs of each scenario.
type results map[string][]cost

// ofOther ends the names of the scenarios of the other program.
const ofOther = ", other program"

func (r results) median(name string) (cost, bool) {
	if len(r[name]) == 0 {
		return cost{}, false
	}
	return slices.SortedFunc(slices.Values(r[name]), byWall)[len(r[name])/2], true
}

// goal is the most that the time of one scenario may be, divided by that of another.
type goal struct {
	name, divisor string
	most          float64
}

// The goals for the other program hold for b6c2d1b1. Those of 1 keep a ratio from being reached by a slower divisor.
var goals = []goal{
	{producePlain, "kcat -P", 0.8},
	{"produce with Avro", "produce with Avro" + ofOther, 0.5},
	{"produce with JSON Schema", "produce with JSON Schema" + ofOther, 0.25},
	{"produce with Protobuf", "produce with Protobuf" + ofOther, 0.25},
	{"consume with Protobuf", "consume with Avro", 2},
	{"produce --json", "consume -o json", 3},
	{"restore", "copy", 2},
	{"REST, 100 records in a request", "REST, 100 records in a request" + ofOther, 0.33},
	{"REST, one record at a time", "a Kafka client, one record at a time", 4},
	{"consume with Avro", "consume with Avro" + ofOther, 1},
	{"consume -o json", "consume -o json" + ofOther, 1},
	{"copy", "copy" + ofOther, 1},
	{"a Kafka client, one record at a time", "a Kafka client, one record at a time" + ofOther, 1},
}

func isInGoalOfOther(name string) bool {
	return slices.ContainsFunc(goals, func(g goal) bool { return g.divisor == name+ofOther })
}

// ratio returns - for a divisor of zero. Linux counts the CPU time of a broker in steps of 10 ms.
func ratio(a, b time.Duration) string {
	if b == 0 {
		return "-"
	}
	return fmt.Sprintf("%.2f", a.Seconds()/b.Seconds())
}

// print writes the table of a part. usual may be nil.
func (r results) print(o options, p part, usual results) {
	fmt.Printf("\n%s: %d records of the shape %s", p.name, max(1, o.records*p.scale/p.shape.weight), p.shape.name)
	if p.hasEntries {
		fmt.Printf(", %d topics, subjects and principals", o.entries*p.scale)
	}
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	defer w.Flush()
	fmt.Fprintln(w, "\nSCENARIO\tSECONDS\tCOMMAND-CPU\tBROKER-CPU\tCOMMAND-MB\tCPU-BY-USUAL")
	for _, s := range append(recordScenarios(), entryScenarios()...) {
		for _, name := range []string{s.name, s.name + ofOther} {
			c, ok := r.median(name)
			if !ok {
				continue
			}
			growth := ""
			if p.scale > 1 {
				base, _ := usual.median(name)
				growth = ratio(c.cpu(), base.cpu())
			}
			fmt.Fprintf(w, "%s\t%.3f\t%.2f\t%.2f\t%d\t%s\n", name, c.wall.Seconds(), c.command.Seconds(), c.brokers.Seconds(), c.memory>>20, growth)
		}
	}
	if p.link != nil {
		return
	}
	fmt.Fprintln(w, "\nTIME OF\tDIVIDED BY\tRATIO\tGOAL\tRATIO OF CPU")
	for _, g := range goals {
		a, hasA := r.median(g.name)
		b, hasB := r.median(g.divisor)
		if hasA && hasB {
			fmt.Fprintf(w, "%s\t%s\t%s\t%g\t%s\n", g.name, g.divisor, ratio(a.wall, b.wall), g.most, ratio(a.cpu(), b.cpu()))
		}
	}
}

// printMarkdown writes the rates of the scenarios that the manual shows.
func (r results) printMarkdown(o options, records int) {
	fmt.Printf("\n| median (range) of %d rounds with %d records | thousand records/s | memory of the command, MB |\n|---|--:|--:|\n", o.rounds, records)
	rate := func(c cost) float64 { return float64(records) / 1000 / c.wall.Seconds() }
	for _, name := range []string{"kcat -P", producePlain, "produce --json", "produce with Avro", "consume -o json", "consume with Avro",
		"backup", "restore", "copy", "REST, 100 records in a request"} {
		c, ok := r.median(name)
		if !ok {
			continue
		}
		memory := "-"
		if c.memory > 0 {
			memory = fmt.Sprint(c.memory >> 20)
		}
		fmt.Printf("| %s | %.0f (%.0f–%.0f) | %s |\n", name, rate(c), rate(slices.MaxFunc(r[name], byWall)), rate(slices.MinFunc(r[name], byWall)), memory)
	}
	fmt.Printf("\nAll rows are from one run on %s, with the seed %d.\n", time.Now().Format(time.DateOnly), o.seed)
}
