// Package logtest has what the tests of package log and of the packages below it share. Only tests import it.
package logtest

import (
	"archive/zip"
	"encoding/binary"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/barnabas-broker/barnabas/protocol"
)

// GoldenCases returns the file systems with golden files of a kind: the committed ones
// and, if BARNABAS_GOLDEN names a directory of freshly made ones, those.
// testdata is the path of log/testdata, where apache/README.md describes how they are made.
func GoldenCases(t *testing.T, testdata, kind string) map[string]fs.FS {
	t.Helper()
	cases := make(map[string]fs.FS)
	archives, err := filepath.Glob(filepath.Join(testdata, "apache", kind+"*.zip"))
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range archives {
		z, err := zip.OpenReader(a)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = z.Close() })
		cases[filepath.Base(a)] = z
	}
	if dir := os.Getenv("BARNABAS_GOLDEN"); dir != "" {
		fresh, _ := filepath.Glob(filepath.Join(dir, kind+"*"))
		for _, d := range fresh {
			cases[filepath.Base(d)] = os.DirFS(d)
		}
	}
	if len(cases) == 0 {
		t.Fatalf("no golden files of kind %s", kind)
	}
	return cases
}

// Bits of the attributes of a batch.
const (
	AttributeTransactional = 0x10
	attributeControl       = 0x20
)

// MarkerBatch is a control batch that ends a transaction.
func MarkerBatch(offset, producerID int64, producerEpoch int16, coordinatorEpoch int32, commit bool, timestamp int64) []byte {
	control := byte(protocol.ControlAbort)
	if commit {
		control = byte(protocol.ControlCommit)
	}
	record := []byte{0, 0, 0, 8, 0, 0, 0, control, 12, 0, 0,
		byte(coordinatorEpoch >> 24), byte(coordinatorEpoch >> 16), byte(coordinatorEpoch >> 8), byte(coordinatorEpoch), 0}
	record = append([]byte{byte(len(record) * 2)}, record...)
	h := protocol.RecordBatch{
		BaseOffset: offset, Magic: 2, ProducerID: producerID, ProducerEpoch: producerEpoch, BaseSequence: -1, RecordCount: 1,
		Attributes: attributeControl | AttributeTransactional, BaseTimestamp: timestamp, MaxTimestamp: timestamp,
		Length: int32(protocol.BatchOverhead - protocol.BatchLogOverhead + len(record)),
	}
	b := append(h.AppendHeader(nil), record...)
	binary.BigEndian.PutUint32(b[17:], protocol.BatchCRC(b))
	return b
}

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
