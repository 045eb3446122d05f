//go:build nodesim

package history

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"runtime/pprof"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/memorystore"
)

// resumeTime is how long after the last fault a client or a command may take.
const resumeTime = 60 * time.Second

// workload uses a feature from before the first fault until after the last, and returns when its invariants have held.
type workload struct {
	name string
	run  func(*world)
}

var workloads = []workload{
	{"plain", runPlainWrites},
	{"idempotent", runIdempotentWrites},
	{"acks-0", runWritesWithoutAcks},
	{"acks-1", runLeaderAcks},
	{"offsets", runOffsetProbes},
	{"exactly-once", runExactlyOnce},
	{"classic-group", runClassicGroup},
	{"consumer-group", runConsumerGroup},
	{"share-group", runShareGroup},
	{"compaction", runCompaction},
	{"follower-fetching", runFollowerFetching},
	{"revocation", runRevocation},
	{"undelete", runUndelete},
	{"tiering", runTiering},
	{"mirror", runMirror},
}

// lightWorkloads send few requests, and run beside the others in a part of the histories.
var lightWorkloads = []workload{
	{"progress", runProgress},
	{"unclean", runUncleanElections},
}

// world is the state of a history.
type world struct {
	shape
	traceLevel traceLevel
	began      time.Time

	network      network
	bucket       bucket
	east, west   *site // west may be nil
	sites        []*site
	applications []*application
	topics       []*topic
	lastProcess  uint16
	lastHost     int

	prepared    chan struct{} // the faults wait for it in a history with a repair
	faults      []*faultPeriod
	faultsEnded time.Time // zero until then
	triggers    []*trigger
	wounds      []wound
	events      map[string]time.Time // when each last occurred
	counts      map[string]int
}

func newWorld(level traceLevel) *world {
	return &world{shape: chooseShape(), traceLevel: level, began: time.Now(), counts: map[string]int{},
		events: map[string]time.Time{}, bucket: bucket{objects: memorystore.New()}, network: network{listeners: map[netip.AddrPort]*listener{}}}
}

func (w *world) run() {
	w.note("%+v", w.shape)
	time.AfterFunc(20*time.Minute, func() { w.fail("the history does not end") })
	if w.Encrypted {
		_, err := w.runCommand("", "key create "+keyFile, 0)
		w.must(err)
	}
	w.east = w.startSite("east", w.East)
	if w.has("mirror") || w.has("rehearsal") {
		w.west = w.startSite("west", w.West)
	}
	for _, s := range w.sites {
		w.await("the first start", s.checkInSync)
	}
	var running sync.WaitGroup
	for _, each := range repairs {
		if w.has(each.name) {
			w.prepared = make(chan struct{})
			running.Go(func() { each.run(w) })
			<-w.prepared
		}
	}
	for _, each := range slices.Concat(workloads, lightWorkloads) {
		if w.has(each.name) {
			running.Go(func() { each.run(w) })
		}
	}
	time.Sleep(between(time.Second, 10*time.Second))
	if w.HasDamage {
		running.Go(w.replayTopics)
	}
	if w.HasBlackouts || w.HasDamage {
		w.injectFaults(between(25*time.Second, 50*time.Second))
	} else {
		w.injectFaults(between(50*time.Second, 100*time.Second))
	}
	running.Wait()
	for _, s := range w.sites {
		if w.HasDamage {
			w.await("the repair of all replicas", s.checkUndamaged)
		}
		s.awaitHealth()
	}
	w.exit("")
}

// hasFaults reports whether the last fault has not ended yet.
func (w *world) hasFaults() bool { return w.faultsEnded.IsZero() }

// await calls check until it returns nil. That must happen within resumeTime of the last fault, or of the call if that is later.
func (w *world) await(what string, check func() error) { w.awaitFor(resumeTime, what, check) }

func (w *world) awaitFor(limit time.Duration, what string, check func() error) {
	problem, isOver := errors.New("it does not return"), false
	go func() { // the limit also holds if check hangs
		for w.hasFaults() && !isOver {
			time.Sleep(time.Second)
		}
		time.Sleep(limit)
		if !isOver {
			w.fail("%s: after %v without a fault: %v", what, limit, problem)
		}
	}()
	for problem = check(); problem != nil; problem = check() {
		time.Sleep(500 * time.Millisecond)
	}
	isOver = true
	w.note("done: %s", what)
}

// all returns a check that returns the first problem of the given ones.
func all(checks ...func() error) func() error {
	return func() error {
		for _, check := range checks {
			if err := check(); err != nil {
				return err
			}
		}
		return nil
	}
}

// count records that something has happened. The sums over many histories show that no check is idle.
func (w *world) count(what string) { w.counts[what]++ }

func (w *world) must(err error) {
	if err != nil {
		w.fail("%v", err)
	}
}

// fail ends the history with a violation.
func (w *world) fail(format string, args ...any) { w.exit(fmt.Sprintf(format, args...)) }

// exit prints the result as the last line, and ends the program.
func (w *world) exit(violation string) {
	w.note("END %s", violation)
	if violation != "" && w.traceLevel >= traceClients {
		pprof.Lookup("goroutine").WriteTo(os.Stdout, 1)
	}
	result, _ := json.Marshal(map[string]any{"Violation": violation, "Simulated": time.Since(w.began), "Digest": w.network.digest, "Counts": w.counts})
	fmt.Printf("%s\n", result)
	syscall.Exit(0)
}
