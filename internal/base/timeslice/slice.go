package timeslice

import (
	"bytes"
	"io"
	"time"
)

// Resume has to guess whether a read has waited for data or has only worked. The read counts as a wait if it took longer than
// readTime, plus byteTime for each byte. Decrypting TLS takes less time than that.
const (
	readTime = 50 * time.Microsecond
	byteTime = 2 * time.Nanosecond
)

// Slice measures how long one goroutine has worked without a wait. The zero value never yields. It is not safe for concurrent use.
type Slice struct {
	scheduler   *Scheduler
	began       time.Duration
	endedBefore int64         // the value of Scheduler.ended when the slice began
	paused      time.Duration // the time of the last Pause
}

// Begin returns a slice that begins now.
func (s *Scheduler) Begin() Slice {
	slice := Slice{scheduler: s}
	slice.Restart()
	return slice
}

// Restart begins a new slice. The goroutine calls it after a wait.
func (s *Slice) Restart() {
	if s.scheduler != nil {
		s.restartAt(s.scheduler.now())
	}
}

func (s *Slice) restartAt(now time.Duration) {
	s.began = now
	s.endedBefore = s.scheduler.ended.Load()
}

// Yield lets waiting requests run if the slice is used up, and then begins a new one.
func (s *Slice) Yield() {
	if s.scheduler != nil {
		s.yieldAt(s.scheduler.now())
	}
}

func (s *Slice) yieldAt(now time.Duration) {
	processors := s.scheduler.processors.Load()
	if now-s.began < min(time.Duration(processors)*pollInterval, maxLength) {
		return
	}
	// Estimate how many processors are busy, by the number of slices that were used up during this one. If a processor is idle,
	// Go polls the network on it, and this goroutine need not wait.
	busy := s.scheduler.ended.Add(1) - s.endedBefore
	if busy >= processors {
		s.scheduler.wait()
	}
	s.Restart()
}

// Pause is called before an operation that may or may not wait, such as a read from a socket. [Slice.Resume] must follow it.
func (s *Slice) Pause() {
	if s.scheduler != nil {
		s.paused = s.scheduler.now()
	}
}

// Resume ends a [Slice.Pause] in which size bytes were read. If the operation took so long that it must have waited, a new slice begins.
// Otherwise its time counts as work, and Resume acts like [Slice.Yield]. For example, if a client waits for each response before it sends
// the next request, each read from its connection begins a new slice. So that connection does not have to join the scheduler's queue.
func (s *Slice) Resume(size int) {
	if s.scheduler == nil {
		return
	}
	now := s.scheduler.now()
	if now-s.paused > readTime+time.Duration(size)*byteTime {
		s.restartAt(now)
		return
	}
	s.yieldAt(now)
}

// Reader returns a reader of b that yields between its reads. It is for code that consumes a whole reader without ever waiting,
// such as a hash function.
func (s *Scheduler) Reader(b []byte) io.ReadSeeker {
	return &reader{ReadSeeker: bytes.NewReader(b), slice: s.Begin()}
}

type reader struct {
	io.ReadSeeker
	slice    Slice
	lastRead int
}

func (r *reader) Read(p []byte) (n int, err error) {
	r.slice.Resume(r.lastRead) // the caller may have waited, as for a socket
	n, err = r.ReadSeeker.Read(p)
	r.lastRead = n
	r.slice.Pause()
	return n, err
}
