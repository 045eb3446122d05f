package main

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
)

// figure is all that was measured of one thing on one broker.
type figure struct {
	Broker string    `json:"broker"`
	Name   string    `json:"name"`
	Unit   string    `json:"unit"`
	Values []float64 `json:"values"`          // one per round
	Error  string    `json:"error,omitempty"` // instead of values

	IdlePercent []float64 `json:"idlePercent,omitempty"` // of all cores while each value was measured
}

// table collects figures in the order they come in.
type table struct {
	figures []*figure
	idle    idleMeter
}

// add records the value of one round, with the idle share that the meter shows.
func (t *table) add(broker, name, unit string, value float64) {
	i := slices.IndexFunc(t.figures, func(f *figure) bool { return f.Broker == broker && f.Name == name && f.Error == "" })
	if i < 0 {
		i = len(t.figures)
		t.figures = append(t.figures, &figure{Broker: broker, Name: name, Unit: unit})
	}
	f := t.figures[i]
	f.Values = append(f.Values, value)
	line := fmt.Sprintf("    %s: %s %s", name, number(value), unit)
	if idle, known := t.idle.percent(); known {
		f.IdlePercent = append(f.IdlePercent, idle)
		line += fmt.Sprintf(" (%.0f %% idle)", idle)
	}
	fmt.Fprintln(os.Stderr, line)
}

func (t *table) fail(broker, name string, err error) {
	fmt.Fprintf(os.Stderr, "    %s: %v\n", name, err)
	t.figures = append(t.figures, &figure{Broker: broker, Name: name, Error: err.Error()})
}

// failures returns an error that names each scenario that has failed, or nil.
func (t *table) failures() error {
	var errs []error
	for _, f := range t.figures {
		if f.Error != "" {
			errs = append(errs, fmt.Errorf("scenario %s failed on %s: %s", f.Name, f.Broker, f.Error))
		}
	}
	return errors.Join(errs...)
}

// print writes one line per figure: each broker's median, with the range when there are
// several rounds, and how many times Barnabas's figure the others' are.
func (t *table) print(w io.Writer) {
	var brokers, names []string
	for _, f := range t.figures {
		if !slices.Contains(brokers, f.Broker) {
			brokers = append(brokers, f.Broker)
		}
		if f.Error == "" && !slices.Contains(names, f.Name) {
			names = append(names, f.Name)
		}
	}
	fmt.Fprintf(w, "\n%-44s %-12s", "figure", "unit")
	for _, b := range brokers {
		fmt.Fprintf(w, " %26s", b)
	}
	for _, b := range brokers {
		if b != "barnabas" && slices.Contains(brokers, "barnabas") {
			fmt.Fprintf(w, " %22s", "barnabas/"+b)
		}
	}
	fmt.Fprintln(w, "  least idle, %")
	for _, name := range names {
		unit := ""
		cells := map[string]*figure{}
		for _, f := range t.figures {
			if f.Name == name && f.Error == "" {
				cells[f.Broker], unit = f, f.Unit
			}
		}
		fmt.Fprintf(w, "%-44s %-12s", name, unit)
		var line []*figure
		for _, b := range brokers {
			line = append(line, cells[b])
			fmt.Fprintf(w, " %26s", cells[b].cell())
		}
		for _, b := range brokers {
			if b == "barnabas" || !slices.Contains(brokers, "barnabas") {
				continue
			}
			ratio := "-"
			if ours, theirs := cells["barnabas"], cells[b]; ours != nil && theirs != nil && theirs.median() != 0 {
				ratio = number(ours.median() / theirs.median())
			}
			fmt.Fprintf(w, " %22s", ratio)
		}
		fmt.Fprintln(w, " ", idleCell(line...))
	}
	fmt.Fprint(w, "\n", note)
}

// note says what the figures are of.
const note = `Figures are medians over the rounds, with the range behind. cpu is the broker's user and system time together.
Except with -durability, all brokers write segments of 256 MiB and keep 512 MiB of a partition, looked after every second;
in grow, refill and -tiering they keep everything, and the latency is that of 1,000 records of 1 KB a second with acks=all.
floor: a toy that reads the frame, checks the CRC, patches the offset, overwrites a part of one file with direct I/O, syncs it
and responds; one kind of request, no log to read from, no indexes, no metadata, no metrics.
many partitions: one topic, created and grown by requests for 5,000 partitions each.
`

func (f *figure) cell() string {
	if f == nil || len(f.Values) == 0 {
		return "-"
	}
	if len(f.Values) == 1 {
		return number(f.Values[0])
	}
	return fmt.Sprintf("%s (%s–%s)", number(f.median()), number(slices.Min(f.Values)), number(slices.Max(f.Values)))
}

func (f *figure) median() float64 {
	v := slices.Sorted(slices.Values(f.Values))
	if len(v)%2 == 1 {
		return v[len(v)/2]
	}
	return (v[len(v)/2-1] + v[len(v)/2]) / 2
}

// number gives three digits that count.
func number(v float64) string {
	switch {
	case v == 0:
		return "0"
	case math.Abs(v) >= 100:
		return fmt.Sprintf("%.0f", v)
	case math.Abs(v) >= 10:
		return fmt.Sprintf("%.1f", v)
	case math.Abs(v) >= 1:
		return fmt.Sprintf("%.2f", v)
	}
	return fmt.Sprintf("%.3g", v)
}
