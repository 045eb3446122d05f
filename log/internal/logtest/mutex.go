package logtest

import "sync"

// BeforeLock is called before a lock is taken. It is nil unless goroutines are interleaved.
var BeforeLock func()

// InterleavedMutex is a mutex for which testing/synctest knows that a goroutine waits. The long run of the explorer
// puts it in the place of every mutex of package log and of the packages below it.
type InterleavedMutex struct {
	mu      sync.Mutex
	free    sync.Cond
	held    bool
	readers int
}

func (m *InterleavedMutex) change(may func() bool, do func()) {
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

// Lock calls [BeforeLock], and locks m for writing.
func (m *InterleavedMutex) Lock() {
	if BeforeLock != nil {
		BeforeLock()
	}
	m.change(func() bool { return !m.held && m.readers == 0 }, func() { m.held = true })
}

// TryLock locks m for writing if it is free, and reports whether it was.
func (m *InterleavedMutex) TryLock() (ok bool) {
	m.change(nil, func() { ok = !m.held && m.readers == 0; m.held = m.held || ok })
	return ok
}

// Unlock undoes Lock.
func (m *InterleavedMutex) Unlock() { m.change(nil, func() { m.held = false }) }

// RLock locks m for reading.
func (m *InterleavedMutex) RLock() { m.change(func() bool { return !m.held }, func() { m.readers++ }) }

// RUnlock undoes RLock.
func (m *InterleavedMutex) RUnlock() { m.change(nil, func() { m.readers-- }) }
