//go:build !portable

package platform

import (
	"os"
	"strconv"
	"strings"
	"time"
)

// clockTick is the unit of the times in /proc/PID/stat (USER_HZ).
const clockTick = 10 * time.Millisecond

// HasYoungProcess reports whether a process runs that has the name of this program, has the given first argument, and began
// less than maxAge ago. It returns false if that is unknown.
func HasYoungProcess(firstArgument string, maxAge time.Duration) bool {
	own, _ := processNameAndStart("self")
	data, _ := os.ReadFile("/proc/uptime")
	seconds, _, _ := strings.Cut(string(data), " ")
	uptime, err := time.ParseDuration(seconds + "s")
	if own == "" || err != nil {
		return false
	}
	entries, _ := os.ReadDir("/proc")
	for _, entry := range entries {
		if name, start := processNameAndStart(entry.Name()); name != own || uptime-start >= maxAge {
			continue
		}
		line, _ := os.ReadFile("/proc/" + entry.Name() + "/cmdline")
		if args := strings.Split(string(line), "\x00"); len(args) > 1 && args[1] == firstArgument {
			return true
		}
	}
	return false
}

// processNameAndStart returns the name of a process and the time from the boot to its start. The name is empty after an error.
func processNameAndStart(pid string) (name string, start time.Duration) {
	data, _ := os.ReadFile("/proc/" + pid + "/stat")
	stat := string(data)
	first, last := strings.IndexByte(stat, '('), strings.LastIndexByte(stat, ')')
	const startField = 19 // starttime in proc(5), counted from the field after the name
	fields := strings.Fields(stat[last+1:])
	if first < 0 || last < first || len(fields) <= startField {
		return "", 0
	}
	ticks, err := strconv.ParseInt(fields[startField], 10, 64)
	if err != nil {
		return "", 0
	}
	return stat[first+1 : last], time.Duration(ticks) * clockTick
}
