package durable

import (
	"sync"

	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/journal"
)

// Shared is what the logs of one data directory share to reach its disk.
type Shared struct {
	*datadir.Dir
	Journal   *journal.Journal
	Syncer    *syncer
	Flusher   *flusher
	Deletions deletionQueue
	owner     Owner

	dirtyMu sync.Mutex
	dirty   []*State // logs that have changed since their last progress note
}

// Owner knows which logs a data directory has.
type Owner interface {
	// States returns the current logs, without the future ones, in a new slice.
	States() []*State
	// UnloadedLogError returns the error of a log that could not be loaded and may need the journal's records with these keys, or nil.
	UnloadedLogError(keys map[journal.Key]bool) error
}

// NewShared touches no file, and starts no goroutine. A journalFileSize of 0 selects the default.
func NewShared(dir *datadir.Dir, owner Owner, journalFileSize int64) *Shared {
	d := &Shared{Dir: dir, owner: owner}
	d.Journal = journal.New(dir, journalFileSize, d.syncJournaled)
	d.Syncer = &syncer{dir: d, slots: make(chan struct{}, datadir.ParallelSyncs)}
	d.Flusher = &flusher{dir: d, flush: map[*State]int64{}, wake: make(chan struct{}, 1)}
	return d
}
