//go:build nodesim

package history

import (
	"net/netip"
	"time"
	_ "unsafe" // for go:linkname
)

// seedRuntime sets the seed of math/rand and of the scheduler. It and the next two functions are in ../testdata/scheduler.go.
//
//go:linkname seedRuntime runtime.simSeed
func seedRuntime(seed uint64)

// swapProcess moves the calling goroutine to a process. Goroutines and timers inherit the process of their creator.
//
//go:linkname swapProcess runtime.simSwapProcess
func swapProcess(id uint16) (previous uint16)

//go:linkname setProcessState runtime.simSetState
func setProcessState(id uint16, state processState)

type processState uint8

const (
	running processState = iota
	paused               // its goroutines wait, as after SIGSTOP
	killed               // its goroutines never run again, not even their deferred calls
)

// process is a set of goroutines and sockets on one host. It implements env.Network.
type process struct {
	world *world
	id    uint16
	name  string
	host  netip.Addr
	state processState

	writes        rate
	isBystander   bool   // no fault aims at its requests, which would otherwise take most of the faults from the applications
	failedCommand string // the command line of an operator's process that has failed
	afterWrite    func() // may be nil

	dialsUnderWay int
}

func (w *world) newProcess(name string, host netip.Addr) *process {
	w.lastProcess++
	return &process{world: w, id: w.lastProcess, name: name, host: host}
}

// start runs f in a new goroutine of the process.
func (p *process) start(f func()) {
	caller := swapProcess(p.id)
	go f()
	swapProcess(caller)
}

func (p *process) setState(state processState) {
	if p.state != killed {
		p.state = state
		setProcessState(p.id, state)
	}
}

// kill ends the process as SIGKILL does. A goroutine that kills its own process ends when it next blocks.
func (p *process) kill() {
	p.setState(killed)
	p.world.network.closeSocketsOf(p)
}

func (p *process) pause(d time.Duration) {
	p.setState(paused)
	time.Sleep(d)
	p.setState(running)
}

// yield returns when all other goroutines have blocked.
func yield() { time.Sleep(time.Nanosecond) }

// rateWindow is the time over which a rate counts.
const rateWindow = 10 * time.Second

// rate counts events in consecutive windows.
type rate struct {
	since time.Time
	count int
}

// add counts an event, and returns the count of the present window.
func (r *rate) add() int {
	if time.Since(r.since) > rateWindow {
		*r = rate{since: time.Now()}
	}
	r.count++
	return r.count
}
