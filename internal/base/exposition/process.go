package exposition

import (
	"bytes"
	"os"
	"runtime"
	"runtime/metrics"
	"strconv"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/platform"
)

// Runtime writes the process metrics from the Go runtime and the kernel. It does not stop the world: the values come from
// counters that the runtime keeps anyway.
func (w *Writer) Runtime(started time.Time) {
	value := func(name string) float64 {
		sample := []metrics.Sample{{Name: name}}
		metrics.Read(sample)
		switch v := sample[0].Value; v.Kind() {
		case metrics.KindUint64:
			return float64(v.Uint64())
		case metrics.KindFloat64:
			return v.Float64()
		}
		return 0
	}
	w.Gauge("go_info", "The Go release that the program was built with.")
	w.Int(1, "version", runtime.Version())
	w.Gauge("go_goroutines", "Goroutines there are.")
	w.Float(value("/sched/goroutines:goroutines"))
	w.Gauge("go_memstats_heap_alloc_bytes", "Memory of live objects and of dead ones not yet swept.")
	w.Float(value("/memory/classes/heap/objects:bytes"))
	w.Gauge("go_memstats_sys_bytes", "Memory mapped by the Go runtime.")
	w.Float(value("/memory/classes/total:bytes"))
	w.Gauge("go_gc_heap_goal_bytes", "Heap size target of the current garbage collection cycle.")
	w.Float(value("/gc/heap/goal:bytes"))
	w.Gauge("go_memstats_heap_objects", "Objects on the heap.")
	w.Float(value("/gc/heap/objects:objects"))
	w.Counter("go_memstats_alloc_bytes_total", "Memory ever allocated on the heap.")
	w.Float(value("/gc/heap/allocs:bytes"))
	w.Counter("go_gc_cycles_total", "Garbage collections completed.")
	w.Float(value("/gc/cycles/total:gc-cycles"))
	w.Counter("go_gc_cpu_seconds_total", "CPU time spent on garbage collection, estimated by the runtime.")
	w.Float(value("/cpu/classes/gc/total:cpu-seconds"))
	w.Gauge("go_threads_max", "GOMAXPROCS: threads that may run Go code at a time.", int64(runtime.GOMAXPROCS(0)))

	if used, err := platform.ProcessorTime(); err == nil {
		w.Counter("process_cpu_seconds_total", "CPU time of the process, user and system.")
		w.Float(used.Seconds())
	}
	if resident, ok := residentMemory(); ok {
		w.Gauge("process_resident_memory_bytes", "Memory of the process that is in RAM.", resident)
	}
	if fds, err := os.ReadDir("/proc/self/fd"); err == nil {
		w.Gauge("process_open_fds", "File descriptors open.", int64(len(fds)))
	}
	if limit, _, err := platform.OpenFileLimit(); err == nil {
		w.Gauge("process_max_fds", "File descriptors that the process may open.")
		w.Float(float64(limit))
	}
	w.Gauge("process_start_time_seconds", "When the process started, in seconds since 1970.")
	w.Float(float64(started.UnixMilli()) / 1000)
}

// residentMemory returns the resident set size in bytes. The second field of /proc/self/statm gives it in pages.
func residentMemory() (int64, bool) {
	content, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		return 0, false
	}
	fields := bytes.Fields(content)
	if len(fields) < 2 {
		return 0, false
	}
	pages, err := strconv.ParseInt(string(fields[1]), 10, 64)
	return pages * int64(os.Getpagesize()), err == nil
}
