package main

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/tests/internal/procfs"
)

// minIdlePercent is how much of the machine must be idle during a latency row of README.md. With less, the row measures the wait for a core.
const minIdlePercent = 100.0 / 3

// idleMeter measures the idle share of all cores. It begins with each scenario, and again after a warm-up.
type idleMeter struct {
	first, last procfs.Machine // zero if not sampled, also after an error
}

func (m *idleMeter) begin() {
	m.first, _ = procfs.ReadMachine()
	m.last = procfs.Machine{}
}

func (m *idleMeter) end() { m.last, _ = procfs.ReadMachine() }

// percent returns the idle share from begin to end, or to now if the measurement has not ended.
func (m idleMeter) percent() (percent float64, known bool) {
	if m.last.At.IsZero() {
		m.end()
	}
	if m.first.At.IsZero() || m.last.At.IsZero() {
		return 0, false
	}
	return math.Round(1000*m.last.IdleShareSince(m.first)) / 10, true
}

// hasHeadroom reports whether minIdlePercent of the machine is known to have been idle in each round.
func (f *figure) hasHeadroom() bool {
	return len(f.IdlePercent) == len(f.Values) && slices.Min(f.IdlePercent) >= minIdlePercent
}

func (c comparison) hasHeadroom() bool { return c.ours.hasHeadroom() && c.apache.hasHeadroom() }

// idleCell returns the idle share of the busiest round of each figure. A figure may be nil.
func idleCell(figures ...*figure) string {
	var cells []string
	known := false
	for _, f := range figures {
		if f == nil || len(f.IdlePercent) == 0 {
			cells = append(cells, "-")
			continue
		}
		known = true
		cells = append(cells, fmt.Sprintf("%.0f", slices.Min(f.IdlePercent)))
	}
	if !known {
		return "-"
	}
	return strings.Join(cells, " / ")
}
