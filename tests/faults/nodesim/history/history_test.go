//go:build nodesim

package history

import (
	"flag"
	"runtime"
	"runtime/debug"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"
)

var (
	seedFlag  = flag.Uint64("seed", 1, "the history")
	traceFlag = flag.Int("log", 0, "how much to print; see traceLevel")
	needsFlag = flag.String("needs", "", "skip the history unless it has this workload")
)

// TestHistory does not return: the processes of a history are never stopped, so it ends the program.
func TestHistory(t *testing.T) {
	time.Local = time.UTC
	debug.SetMemoryLimit(4 << 30) // for what has a budget of its own, such as the tools of a controller listener
	debug.SetGCPercent(-1)
	runtime.GC()
	runtime.GC() // empties each sync.Pool
	cryptotest.SetGlobalRandom(t, *seedFlag)
	synctest.Test(t, func(*testing.T) {
		seedRuntime(*seedFlag)
		w := newWorld(traceLevel(*traceFlag))
		switch {
		case *seedFlag >= firstDamageSeed:
			w.chooseDamage()
		case *seedFlag >= firstBlackoutSeed:
			w.chooseBlackouts()
		case *seedFlag >= firstRepairSeed:
			w.chooseRepair(*seedFlag)
		}
		if *needsFlag != "" && !w.has(*needsFlag) {
			w.exit("")
		}
		go collectGarbage()
		w.run()
	})
}

// collectGarbage collects only while all goroutines are blocked. A collection empties pools and weak pointers, so its moment is
// a part of the history.
func collectGarbage() {
	for range time.Tick(30 * time.Second) {
		synctest.Wait()
		runtime.GC()
	}
}
