package prom

import (
	"runtime"
	"runtime/metrics"

	"github.com/barnabas-broker/barnabas/internal/base/exposition"
)

// WriteRuntime writes the metrics of the Go runtime that the library's collector lacks, or has under other names.
func WriteRuntime(w *exposition.Writer) {
	w.Gauge("go_gc_heap_goal_bytes", "Heap size target of the current garbage collection cycle.")
	w.Float(runtimeValue("/gc/heap/goal:bytes"))
	w.Counter("go_gc_cycles_total", "Garbage collections completed.")
	w.Float(runtimeValue("/gc/cycles/total:gc-cycles"))
	w.Counter("go_gc_cpu_seconds_total", "CPU time spent on garbage collection, estimated by the runtime.")
	w.Float(runtimeValue("/cpu/classes/gc/total:cpu-seconds"))
	w.Gauge("go_threads_max", "GOMAXPROCS: threads that may run Go code at a time.", int64(runtime.GOMAXPROCS(0)))
}

func runtimeValue(name string) float64 {
	sample := []metrics.Sample{{Name: name}}
	metrics.Read(sample)
	switch v := sample[0].Value; v.Kind() {
	case metrics.KindUint64:
		return float64(v.Uint64())
	case metrics.KindFloat64:
		return v.Float64()
	default:
		return 0
	}
}
