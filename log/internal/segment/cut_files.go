package segment

import (
	"path/filepath"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// What a start cuts off a log is set aside in the log's directory, in files named <first offset>.cut. No sync of these bytes is on
// record, but a log that syncs its own files records that only with its next recovery point. So if the disk has damaged such a batch, an
// operator can still read the ones behind it.
//
// Most of these files are the ordinary remains of a power cut, so they raise no incident. Retention removes them after CutFileLifetime,
// or when the log start offset has passed them. Apache Kafka ignores them.

const (
	CutSuffix       = ".cut"
	CutFileLifetime = 7 * 24 * time.Hour
)

// cutFile is a file with bytes that a start has cut off.
type cutFile struct {
	offset  int64
	written time.Time
}

// AddCutFile is called only while the log is loaded.
func (set *Set) AddCutFile(offset int64, written time.Time) {
	files := []cutFile{{offset, written}}
	if known := set.cutFiles.Load(); known != nil {
		files = append(files, slices.DeleteFunc(*known, func(other cutFile) bool { return other.offset == offset })...)
	}
	set.cutFiles.Store(&files)
}

// RemoveOldCutFiles removes the files that are due. If that fails for a file, the next call tries again.
func (set *Set) RemoveOldCutFiles() {
	known := set.cutFiles.Load()
	if known == nil {
		return
	}
	set.Mu.Lock()
	defer set.Mu.Unlock()
	if set.Err() != nil {
		return // the directory's name may belong to another log by now
	}
	var left []cutFile
	isChanged := false
	for _, f := range *known {
		isDue := f.offset < set.LocalStartOffset() || set.Now().Sub(f.written) > CutFileLifetime
		if !isDue || vfs.RemoveIfExists(set.FS, filepath.Join(set.Dir(), FileName(f.offset, CutSuffix))) != nil {
			left = append(left, f)
		}
		isChanged = isChanged || isDue
	}
	set.cutFiles.Store(&left)
	if !isChanged {
		return
	}
	if err := set.SyncLogDir(); err != nil {
		_ = set.Fail("remove a file", err) // it reports the error
	}
}
