package broker

import (
	"bytes"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/platform"
)

// cpuMeter measures which share of the available CPU time the process leaves idle. That shows how much more load the broker could take.
// Apache Kafka reports the idle share of its thread pools for this purpose. This broker has no such pools: the same threads do all the
// work, and they use CPU time only while there is work.
type cpuMeter struct {
	isOn bool // constant after begin

	mu           sync.Mutex
	older, newer cpuSample // the average starts at older; both are equal at first, and later at least meterWindow apart
}

type cpuSample struct {
	at   time.Time
	used time.Duration // CPU time of the process, since its start
}

// meterWindow is the shortest time over which the idle share is averaged. If the share is read at least once per window, it
// is averaged over at most two windows.
const meterWindow = time.Minute

// begin starts measuring.
func (m *cpuMeter) begin() {
	m.isOn = true
	m.newer = sampleCPU()
	m.older = m.newer
}

// idleShare returns the idle share, from 0 to 1. It is 1 if the meter has not begun.
func (m *cpuMeter) idleShare() float64 {
	if !m.isOn {
		return 1
	}
	return m.idleShareAt(sampleCPU(), availableCPUs())
}

func (m *cpuMeter) idleShareAt(now cpuSample, cpus float64) float64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	if now.at.Sub(m.newer.at) >= meterWindow {
		m.older, m.newer = m.newer, now
	}
	elapsed := now.at.Sub(m.older.at)
	if elapsed <= 0 {
		return 1
	}
	used := (now.used - m.older.used).Seconds() / elapsed.Seconds()
	return min(1, max(0, 1-used/cpus))
}

func sampleCPU() cpuSample {
	used, _ := platform.ProcessorTime() // 0 if the system does not report it; the broker then appears fully idle
	return cpuSample{at: time.Now(), used: used}
}

// availableCPUs returns how many processors the process may use, which can be a fraction. It reads the cgroup CPU limit itself,
// because GOMAXPROCS rounds that limit to whole processors and never lowers it below two.
func availableCPUs() float64 {
	count := float64(runtime.GOMAXPROCS(0))
	content, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return count
	}
	for line := range bytes.Lines(content) {
		if group, ok := bytes.CutPrefix(bytes.TrimSpace(line), []byte("0::")); ok {
			return min(count, cgroupCPULimit("/sys/fs/cgroup", string(group), count))
		}
	}
	return count
}

// cgroupCPULimit returns the lowest CPU limit, in processors, of a control group and its parents. The last argument is an upper bound for
// the result, and is returned if no group has a lower limit.
func cgroupCPULimit(root, group string, most float64) float64 {
	for dir := filepath.Clean("/" + group); ; dir = filepath.Dir(dir) {
		if content, err := os.ReadFile(filepath.Join(root, dir, "cpu.max")); err == nil { // "150000 100000", or "max 100000"
			quota, period, _ := bytes.Cut(bytes.TrimSpace(content), []byte(" "))
			q, err := strconv.ParseFloat(string(quota), 64)
			p, err2 := strconv.ParseFloat(string(period), 64)
			if err == nil && err2 == nil && q > 0 && p > 0 {
				most = min(most, q/p)
			}
		}
		if dir == "/" {
			return most
		}
	}
}

// processIOTotals returns the fields of /proc/self/io, or none if the system lacks that file.
func processIOTotals() map[string]int64 {
	content, err := os.ReadFile("/proc/self/io")
	if err != nil {
		return nil
	}
	totals := map[string]int64{}
	for line := range bytes.Lines(content) {
		key, value, _ := bytes.Cut(bytes.TrimSpace(line), []byte(": "))
		if n, err := strconv.ParseInt(string(value), 10, 64); err == nil {
			totals[string(key)] = n
		}
	}
	return totals
}
