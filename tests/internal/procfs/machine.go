package procfs

import (
	"fmt"
	"os"
	"strings"
	"time"
)

// Machine is how long the cores of the machine have been idle since it started.
type Machine struct {
	Idle  time.Duration // the sum of all cores, with the time in which they waited for a disk
	Cores int
	At    time.Time
}

// ReadMachine samples the machine. With an error it returns the zero value.
func ReadMachine() (Machine, error) {
	stat, err := os.ReadFile("/proc/stat")
	if err != nil {
		return Machine{}, err
	}
	return parseMachine(string(stat), time.Now())
}

func parseMachine(stat string, at time.Time) (Machine, error) {
	var user, nice, system, idle, ioWait int64
	if _, err := fmt.Sscanf(stat, "cpu %d %d %d %d %d", &user, &nice, &system, &idle, &ioWait); err != nil {
		return Machine{}, fmt.Errorf("/proc/stat: %w", err)
	}
	return Machine{Idle: time.Duration(idle+ioWait) * (time.Second / ticksPerSecond), Cores: strings.Count(stat, "\ncpu"), At: at}, nil
}

// IdleShareSince returns the idle share of all cores since an earlier sample, from 0 to 1. Linux counts in steps of 10 ms.
func (m Machine) IdleShareSince(earlier Machine) float64 {
	capacity := max(1, m.At.Sub(earlier.At)*time.Duration(m.Cores))
	return min(1, max(0, float64(m.Idle-earlier.Idle)/float64(capacity)))
}
