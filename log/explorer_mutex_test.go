package log

import "sync"

// beforeLock is called before a lock is taken. It is nil unless goroutines are interleaved.
var beforeLock func()

// interleavedMutex is a mutex for which testing/synctest knows that a goroutine waits. tests/explore.sh puts it in the place of every
// mutex of the package.
type interleavedMutex struct {
	mu      sync.Mutex
	free    sync.Cond
	held    bool
	readers int
}

func (m *interleavedMutex) change(may func() bool, do func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.free.L == nil {
		m.free.L = &m.mu
	}
	for may != nil && !may() {
		m.free.Wait()
	}
	do()
	if may == nil {
		m.free.Broadcast()
	}
}

func (m *interleavedMutex) Lock() {
	if beforeLock != nil {
		beforeLock()
	}
	m.change(func() bool { return !m.held && m.readers == 0 }, func() { m.held = true })
}

func (m *interleavedMutex) TryLock() (ok bool) {
	m.change(nil, func() { ok = !m.held && m.readers == 0; m.held = m.held || ok })
	return ok
}

func (m *interleavedMutex) Unlock()  { m.change(nil, func() { m.held = false }) }
func (m *interleavedMutex) RLock()   { m.change(func() bool { return !m.held }, func() { m.readers++ }) }
func (m *interleavedMutex) RUnlock() { m.change(nil, func() { m.readers-- }) }
