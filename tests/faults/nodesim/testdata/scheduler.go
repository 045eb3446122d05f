// The overlay adds this file to package runtime. It schedules the goroutines of the one synctest bubble by a seed.
//
// GOMAXPROCS is 1, so the holder of the only P owns all variables here. A goroutine of the bubble runs until it blocks.

package runtime

import (
	"math/bits"
	_ "unsafe" // for go:linkname
)

// The states of a simulated process. Package history has the same values.
const (
	simRunning = iota
	simPaused
	simKilled
)

type simList struct {
	count int
	gs    [1 << 16]guintptr
}

func (l *simList) add(gp *g) {
	l.gs[l.count].set(gp)
	l.count++
}

func (l *simList) take(i int) *g {
	gp := l.gs[i].ptr()
	l.count--
	l.gs[i] = l.gs[l.count]
	return gp
}

var sim struct {
	random   uint64
	runnable simList
	paused   simList
	states   [1 << 16]uint8 // by process
}

// simPeek returns a random number without drawing it. Maps use it, so that printing a map does not change the history.
//
//go:nosplit
func simPeek() uint64 {
	hi, lo := bits.Mul64(sim.random, sim.random^0xd1342543de82ef95)
	return hi ^ lo
}

//go:nosplit
func simRand() uint64 {
	sim.random += 0x9e3779b97f4a7c15
	return simPeek()
}

// simNext returns the goroutine of the bubble that runs next, or nil. The runtime's own goroutines have had their turn.
func simNext() *g {
	for sim.runnable.count > 0 {
		i := 0
		if sim.runnable.count > 1 { // the caller of runtime.GC is alone, and real time decides how often it blocks
			i = int(simRand() % uint64(sim.runnable.count))
		}
		gp := sim.runnable.take(i)
		state := sim.states[gp.simProcess]
		if state == simRunning {
			return gp
		}
		if state == simPaused {
			sim.paused.add(gp)
		}
		casGToWaiting(gp, _Grunnable, waitReasonSleep)
	}
	return nil
}

//go:linkname simSeed
func simSeed(seed uint64) {
	sim.random = seed
	sim.random = simRand()
	// A wait for a mutex lets the clock advance. That is sound, because nothing outside the bubble holds one.
	isIdleInSynctest[waitReasonSyncMutexLock] = true
	isIdleInSynctest[waitReasonSyncRWMutexRLock] = true
	isIdleInSynctest[waitReasonSyncRWMutexLock] = true
}

//go:linkname simSwapProcess
func simSwapProcess(process uint16) (previous uint16) {
	gp := getg()
	previous, gp.simProcess = gp.simProcess, process
	return previous
}

//go:linkname simSetState
func simSetState(process uint16, state uint8) {
	sim.states[process] = state
	for sim.paused.count > 0 { // simNext sorts them again
		goready(sim.paused.take(0), 0)
	}
}
