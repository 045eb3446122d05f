package log

import (
	"bytes"
	"cmp"
	"context"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
	"github.com/barnabas-broker/barnabas/log/internal/logtest"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

var (
	exploreSeed  = flag.Uint64("explore.seed", 1, "the seed of the first history; 0 chooses one")
	exploreCount = flag.Int("explore.count", 0, "how many histories to run; 0 leaves it to the test")
	exploreEvery = flag.Int("explore.every", 0, "also check a kill and a power cut before one in so many changes of the disk")
	exploreOnly  = flag.String("explore.only", "", "run only histories with these traits, such as compact,-eio")
	exploreTrace = flag.Bool("explore.trace", false, "print the steps and file operations of a history that fails")
)

// TestRandomHistoriesKeepAllPromises is the explorer. It runs random operations on up to three logs in two data directories.
// Each process dies before some change of the disk, also in its start, by a kill or a power cut, and the next one continues
// with what is left. After each start the logs are compared with a model (see partitionModel.check), and after each step the
// disk must have no unsynced changes but those of appends.
//
// This is a sample. The long runs are in explorer_long_test.go.
func TestRandomHistoriesKeepAllPromises(t *testing.T) { explore(t, 200) }

// explore runs count histories, or as many as -explore.count says.
func explore(t *testing.T, count int) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // goroutines take turns in a fixed order
	defer runtime.KeepAlive(make([]byte, 16<<20))   // fewer collections
	seed, histories, starts, failures := *exploreSeed, 0, 0, 0
	if seed == 0 {
		seed = rand.Uint64N(1 << 40)
	}
	t.Logf("the first seed is %d", seed)
	count = cmp.Or(*exploreCount, count)
	if testing.Short() {
		count /= 10
	}
	for ; histories < count && failures < 10; seed++ {
		h := newHistory(seed)
		if !h.matches(*exploreOnly) {
			continue
		}
		h.runInBubble(t)
		histories, starts = histories+1, starts+h.starts
		if v := h.violation; v != nil {
			failures++
			t.Errorf("%s-explore.seed=%d -explore.count=1: %s: %s; change %d, %v",
				strings.Join(h.trace, ""), seed, v.kind, v.text, h.changes, slices.Sorted(maps.Keys(h.has)))
		}
	}
	t.Logf("%d histories, %d starts", histories, starts)
}

// TestHistoriesThatOnceFailed repeats the histories with which long runs have found faults. A change of the explorer gives a
// seed another history.
func TestHistoriesThatOnceFailed(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	for seed, fault := range map[uint64]string{
		12912: "a power cut in a start left the time index behind the offset index",
		15592: "a shutdown was marked clean beside an unflushed log that a full disk had kept from being deleted",
		18364: "a truncation on a full disk left a producer snapshot above the end of the log",
		21882: "a future log that could not be deleted took the recovery point of the current log",
		51179: "a snapshot that a truncation had left ended an open transaction",
	} {
		h := newHistory(seed)
		h.runInBubble(t)
		if v := h.violation; v != nil {
			t.Errorf("seed %d (%s): %s: %s", seed, fault, v.kind, v.text)
		}
	}
}

func TestHistoryRepeatsWithItsSeed(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	for seed := range uint64(20) {
		first, second := newHistory(seed), newHistory(seed)
		first.runInBubble(t)
		second.runInBubble(t)
		if first.changes != second.changes || first.r.Uint64() != second.r.Uint64() {
			t.Errorf("seed %d: one run has made %d changes, the other %d", seed, first.changes, second.changes)
		}
	}
}

// traits are what a history may contain, each with the chance of one in so many. A history with few traits finds what one
// with all of them does not.
var traits = []struct {
	name   string
	chance int
}{
	{"ordered", 2},       // the disk has the order of ext4
	{"power", 2},         // power cuts
	{"stop", 2},          // clean shutdowns
	{"syncall", 2},       // starts, creations and shutdowns sync the whole file system
	{"compact", 2},       // compacted logs
	{"retention", 2},     // retention by size
	{"txn", 2},           // transactions
	{"truncate", 2},      // truncations
	{"unclean", 2},       // also below the high watermark
	{"deleterecords", 2}, // DeleteRecords
	{"inbatch", 2},       // truncations and DeleteRecords into the middle of a batch
	{"move", 2},          // moves between the data directories
	{"durable", 2},       // producers that wait for the disk
	{"flush", 2},         // flushes
	{"delete", 5},        // logs are deleted and created again
	{"enospc", 5},        // a full disk
	{"emfile", 5},        // a lack of descriptors
	{"eio", 5},           // I/O errors
	{"long", 5},          // processes that live long
}

// history is a machine whose broker dies again and again.
type history struct {
	seed        uint64
	r           *rand.Rand
	has         map[string]bool // by the names of traits
	concurrent  bool            // the background goroutines run
	journalSize int64
	maxOpen     int

	serial    int // counts the batches
	starts    int
	changes   int // counts the changes of the disk
	violation *violation
	trace     []string
}

func newHistory(seed uint64) *history {
	h := &history{seed: seed, r: rand.New(rand.NewPCG(seed, 0)), has: map[string]bool{}}
	for _, trait := range traits {
		if h.r.IntN(trait.chance) == 0 {
			h.has[trait.name] = true
		}
	}
	_, h.concurrent = any(&new(segment.Set).Mu).(*logtest.InterleavedMutex)
	h.journalSize, h.maxOpen = 200+h.r.Int64N(3000), 1+h.r.IntN(8)
	return h
}

// matches reports whether the history has the traits in a list, and lacks those with a minus sign.
func (h *history) matches(list string) bool {
	return !slices.ContainsFunc(strings.Split(list, ","), func(s string) bool {
		name, lacks := strings.CutPrefix(s, "-")
		return s != "" && h.has[name] == lacks
	})
}

// runInBubble runs the history on a fake clock. The seed also decides the random names of directories.
func (h *history) runInBubble(t *testing.T) {
	stuck := time.AfterFunc(5*time.Minute, func() { panic(fmt.Sprintf("-explore.seed=%d does not end", h.seed)) })
	defer stuck.Stop()
	synctest.Test(t, func(t *testing.T) {
		cryptotest.SetGlobalRandom(t, h.seed)
		h.run()
	})
}

// machine is what outlives a process: the disk, and the promises.
type machine struct {
	disk  *crashfs.Disk
	parts []*partitionModel
	boot  int
}

func (h *history) newMachine() machine {
	order := crashfs.PerDirectory
	if h.has["ordered"] {
		order = crashfs.PerMount
	}
	s := machine{disk: crashfs.New(order, "/a", "/b")}
	for i := range 1 + h.r.IntN(3) {
		c := DefaultConfig()
		c.SegmentSize, c.IndexInterval = 700+h.r.Int64N(2000), h.r.Int64N(400)
		c.FileDeleteDelay, c.RetentionAge = time.Duration(h.r.IntN(2))*time.Second, -1
		if h.has["compact"] && (i == 0 || h.r.IntN(2) == 0) {
			c.Compact, c.Delete = true, false
			c.MinDirtyRatio, c.DeleteRetention = 0, time.Duration(1+h.r.IntN(2000))*time.Millisecond
		} else if h.has["retention"] {
			c.RetentionSize = 500 + h.r.Int64N(3000)
		}
		tp := protocol.TopicPartition{Topic: fmt.Sprint("t", i)}
		s.parts = append(s.parts, &partitionModel{tp: tp, id: protocol.UUID{1, byte(i)}, config: c, deleting: true})
	}
	return s
}

func (h *history) run() {
	s := h.newMachine()
	for n := 0; n < 8 && h.violation == nil; n++ {
		// A process has its own random numbers and serials, because its goroutines go on for a moment after its death.
		h.serial = n << 20
		p := &process{history: h, machine: s, r: rand.New(rand.NewPCG(h.r.Uint64(), 0)), gates: make([]logtest.InterleavedMutex, len(s.parts))}
		p.dieAt = h.changes + 1 + h.r.IntN([]int{60, 150, 400, 800}[h.r.IntN(4)])
		if h.has["long"] && n%3 == 1 {
			p.dieAt += 1000
		}
		p.run()
		s = *p.next
	}
	if h.violation == nil {
		h.checkCopy(s, h.r)
	}
}

// checkCopy starts a process on a copy of the disk, checks its logs, and ends it.
func (h *history) checkCopy(s machine, r *rand.Rand) {
	pause := logtest.BeforeLock
	logtest.BeforeLock = nil
	(&process{history: h, machine: s, r: r, isCopy: true}).run()
	logtest.BeforeLock = pause
}

// process is one run of a broker.
type process struct {
	*history
	machine
	r      *rand.Rand
	m      *Manager
	gates  []logtest.InterleavedMutex // for each partition; keeps appends out of a swap, as package replication does
	next   *machine                   // what the process has left; set when it has died
	isCopy bool                       // the process only checks a copy of the disk

	dieAt      int       // the change of the disk before which the process dies
	failWith   error     // the error to inject, or nil
	failAt     int       // from this change on
	failFor    int       // into so many operations
	failUntil  time.Time // but no longer than this; zero until the first error
	diskFailed bool      // an I/O error has been injected
}

func (p *process) tracef(format string, args ...any) {
	if *exploreTrace && p.next == nil && p.violation == nil {
		p.trace = append(p.trace, fmt.Sprintf(format+"\n", args...))
	}
}

// Write adds the manager's log lines to the trace.
func (p *process) Write(b []byte) (int, error) {
	_, line, _ := bytes.Cut(bytes.TrimSpace(b), []byte("msg="))
	p.tracef("      log: %s", line)
	return len(b), nil
}

// fail ends the history if v is not nil. What a dead process finds does not count.
func (p *process) fail(part *partitionModel, v *violation) {
	if v != nil && p.next == nil && p.violation == nil {
		v.text = fmt.Sprintf("%v: %s", part.tp, v.text)
		p.violation, p.next = v, &p.machine
	}
}

// checkSynced asserts the rule that only an append may be lazy, for an operation that has just returned (see unsyncedBy).
// It cannot know whose changes it sees if other goroutines run, or after an injected error.
func (p *process) checkSynced(operation string, since int, dir string) {
	if (p.concurrent && !p.isCopy) || !p.failUntil.IsZero() {
		return
	}
	if changes := unsyncedBy(p.disk, since, dir); len(changes) > 0 {
		p.fail(p.parts[0], violationf("an operation leaves changes unsynced", "%s: %v", operation, changes))
	}
}

// crash returns what the next process finds if this one ends now.
func (p *process) crash(power bool, r *rand.Rand) *machine {
	s := &machine{boot: p.boot}
	if power {
		s.boot, s.disk = s.boot+1, p.disk.AfterPowerCut(r.Uint64())
	} else {
		s.disk = p.disk.AfterKill()
	}
	for _, part := range p.parts {
		c := part.clone()
		c.truncations, c.unclean = 0, 0
		s.parts = append(s.parts, c)
		if power || p.diskFailed {
			c.written = c.durable
		}
	}
	return s
}

func (p *process) die(how string) {
	if p.next != nil {
		return
	}
	power := p.has["power"] && p.r.IntN(2) == 0
	p.tracef("== %s, power cut: %v", how, power)
	p.next = p.crash(power, p.r)
	if p.m != nil {
		p.m.cancel()
	}
}

// before is called before each file operation. It lets other goroutines run, ends the process, or injects an error.
func (p *process) before(op crashfs.Op) error {
	if p.concurrent && !p.isCopy && p.next == nil && (op.Changes || p.r.IntN(4) == 0) {
		p.pause()
	}
	if op.Changes && !p.isCopy && p.next == nil {
		if strings.HasSuffix(op.To, segment.LogSuffix+segment.SwapSuffix) && p.r.IntN(3) == 0 {
			p.aimFaults(12)
		}
		p.changes++
		if p.changes >= p.dieAt {
			p.die(fmt.Sprint("dies before ", op.Kind, " ", op.Path))
		} else if *exploreEvery > 0 && !p.diskFailed {
			p.checkCrashesBefore(op)
		}
	}
	if p.next != nil {
		return errNoPower
	}
	if err := p.inject(op); err != nil {
		p.tracef("    %s %s FAILS: %v", op.Kind, op.Path, err)
		return crashfs.Midway(err)
	}
	if op.Changes {
		p.tracef("    %s %s %s", op.Kind, op.Path, op.To)
	}
	if path := cmp.Or(op.To, op.Path); (op.Kind == crashfs.Create || op.Kind == crashfs.Rename) && !isListed(filepath.Base(path)) {
		panic("docs/internals/disk-format.md does not list " + path)
	}
	return nil
}

// checkCrashesBefore checks copies of the disk after a kill and after a power cut. It does not change the history.
func (p *process) checkCrashesBefore(op crashfs.Op) {
	r := rand.New(rand.NewPCG(p.seed, uint64(p.changes)))
	if r.IntN(*exploreEvery) > 0 {
		return
	}
	for _, power := range []bool{false, true} {
		n := len(p.trace)
		p.tracef("== dies before %s %s, power cut: %v", op.Kind, op.Path, power)
		p.checkCopy(*p.crash(power, r), r)
		if p.violation != nil {
			p.next = &p.machine
			return
		}
		p.trace = p.trace[:n]
	}
}

// inject returns the error with which an operation fails, or nil.
func (p *process) inject(op crashfs.Op) error {
	err := p.failWith
	if err == nil || p.changes < p.failAt {
		return nil
	}
	if p.failUntil.IsZero() {
		p.failUntil = time.Now().Add(5 * time.Second)
	}
	switch {
	case p.failFor == 0 || time.Now().After(p.failUntil):
		p.failWith = nil
		return nil
	case err == syscall.ENOSPC && op.Grows, err == syscall.EMFILE && op.NeedsDescriptor():
	case err == syscall.EIO && op.Changes && (!p.diskFailed || op.Kind == crashfs.Sync):
		// The process lives on for a while: a kill before it has noted the failure cannot be distinguished from a plain kill.
		p.diskFailed, p.dieAt = true, max(p.dieAt, p.changes+50)
	default:
		return nil
	}
	p.failFor--
	return err
}

// aimFaults often moves the death of the process, or its injected error, into the next changes of the disk. Rare operations
// call it.
func (p *process) aimFaults(changes int) {
	at := p.changes + 1 + p.r.IntN(changes)
	switch {
	case p.diskFailed || p.has["long"] || p.r.IntN(6) > 0:
	case p.failWith != nil && p.failUntil.IsZero():
		p.failAt, p.dieAt = at-1, max(p.dieAt, at+30)
	case changes > 4:
		p.dieAt = min(p.dieAt, at+[]int{0, 0, 30}[p.r.IntN(3)])
	}
}

// pause lets other goroutines run. Most pauses are short, and some are very long.
func (p *process) pause() { time.Sleep(1 + time.Duration(p.r.Int64N(1000<<p.r.IntN(18)))) }

// options returns the options of the process's manager. No two intervals end at the same time, because the order of such
// timers is random.
func (p *process) options() ManagerOptions {
	const ms = time.Millisecond
	opts := ManagerOptions{
		Dirs: []string{"/a", "/b"}, FS: crashfs.WithFaults(p.disk, p.before), BootID: fmt.Sprint(p.boot), Rand: p.r.Int64N,
		NoBackground: !p.concurrent || p.isCopy, repeatable: true, RecoveryThreads: 1,
		MaxOpenSegments: p.maxOpen, journalFileSize: p.journalSize, ProducerState: &ProducerStateConfig{}, MaxProducers: 1000,
		Cleaner:           &CleanerOptions{DedupeBufferSize: 1 << 16, IOBufferSize: 2048, Backoff: 200*ms + 7},
		RetentionInterval: 300*ms + 101, CheckpointInterval: 400*ms + 1009, StartCheckpointInterval: 500*ms + 2003,
		WatermarkInterval: 700*ms + 3001, ProgressInterval: 200*ms + 40028,
		ConfigOf: func(topic string) *Config { return p.parts[topic[1]-'0'].config },
	}
	opts.ProducerState.ExpirationMs.Store(producerExpiration.Milliseconds())
	opts.sharedSyncFrom = math.MaxInt // a system that cannot sync a file system
	if p.has["syncall"] {
		opts.sharedSyncFrom = 1
	}
	if *exploreTrace {
		opts.Logger = slog.New(slog.NewTextHandler(p, nil))
	}
	return opts
}

// run is the life of the process: its start, the check of its logs, random steps, and its death or shutdown.
func (p *process) run() {
	p.starts++
	if p.concurrent && !p.isCopy { // a check in this process would race with retention
		p.checkCopy(*p.crash(false, p.r), p.r)
		if p.violation != nil {
			p.next = &p.machine
			return
		}
	}
	isFull := !p.isCopy && p.has["enospc"] && p.r.IntN(4) == 0
	if isFull {
		p.failWith, p.failAt, p.failFor = syscall.ENOSPC, p.changes+p.r.IntN(20), 1000
	}
	p.tracef("== start")
	var err error
	if p.m, err = OpenManager(context.Background(), p.options()); err == nil {
		defer p.m.env.Background.Wait()
		defer p.m.cancel()
	}
	if isFull && (err != nil || p.m.Failures() > 0 || len(p.m.broken) > 0) {
		p.die("cannot repair its logs on a full disk")
	} else if err != nil {
		p.fail(p.parts[0], violationf("the broker does not start", "%v", err))
	}
	if p.next != nil {
		return
	}
	p.checkSynced("a start", 0, "/")
	if damage := p.m.Damage(); len(damage) > 0 {
		p.fail(p.parts[0], violationf("the start reports damage", "%+v", damage))
	}
	p.failWith = nil
	for _, part := range p.parts {
		p.fail(part, p.resume(part))
	}
	if !p.isCopy && p.next == nil {
		p.work()
		p.stop()
	}
}

// work plans an injected error, and runs steps until the process dies or has done enough of them for a shutdown.
func (p *process) work() {
	for _, x := range []struct {
		trait string
		err   error
	}{{"enospc", syscall.ENOSPC}, {"emfile", syscall.EMFILE}, {"eio", syscall.EIO}} {
		if p.has[x.trait] && p.r.IntN(3) > 0 {
			p.failWith, p.failFor = x.err, []int{1, 1, 3, 1000}[p.r.IntN(4)]
			p.failAt = p.changes + p.r.IntN(max(1, p.dieAt-p.changes))
		}
	}
	steps := math.MaxInt
	if p.has["stop"] && p.r.IntN(3) == 0 {
		steps = p.r.IntN(40)
	}
	if p.concurrent {
		p.runConcurrently(steps)
		return
	}
	for ; steps > 0 && p.isRunning(); steps-- {
		i, n := p.r.IntN(len(p.parts)), p.r.IntN(10)
		switch {
		case n < 2, n < 5 && p.has["long"]:
			p.background()
		case n == 5:
			p.move(i)
		default:
			p.step(i)
		}
	}
}

// stop shuts the process down if it is still alive.
func (p *process) stop() {
	if p.next == nil && (!p.diskFailed || p.r.IntN(2) == 0) {
		p.tracef("clean stop")
		p.aimFaults(40)
		inService := !slices.ContainsFunc(p.m.currentAndFutureLogs(), func(l *Log) bool { return l.Err() != nil })
		if err := p.m.Close(context.Background()); err == nil && inService && !p.diskFailed && p.next == nil {
			for _, part := range p.parts {
				part.durable = part.written
			}
			p.checkSynced("a shutdown", 0, "/")
		}
	}
	if p.next == nil && p.diskFailed && !p.has["syncall"] {
		// Only the mark in the progress file informs the next start of a failed sync, see inject.
		p.m.cancel()
		p.m.env.Background.Wait()
	}
	logtest.BeforeLock = nil
	p.die("has stopped")
}

// isRunning reports whether the process goes on. It is restarted after an I/O error that has taken something offline.
func (p *process) isRunning() bool {
	return p.next == nil && !(p.diskFailed && p.m.Failures() > 0)
}

// runConcurrently gives each partition three goroutines: a writer, a reader and one that moves the log.
func (p *process) runConcurrently(steps int) {
	logtest.BeforeLock = func() {
		if p.next == nil && p.r.IntN(8) == 0 {
			p.pause()
		}
	}
	var writers, others sync.WaitGroup
	over := false
	for i := range p.parts {
		writers.Go(func() {
			for n := 0; n < steps && p.isRunning(); n++ {
				p.step(i)
				p.pause()
			}
		})
		for _, do := range []func(int){p.move, p.read} {
			others.Go(func() {
				for !over && p.isRunning() {
					do(i)
					time.Sleep(time.Duration(p.r.Int64N(int64(100 * time.Millisecond))))
				}
			})
		}
	}
	writers.Wait()
	over = true
	others.Wait()
}
