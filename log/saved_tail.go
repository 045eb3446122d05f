package log

import (
	"errors"
	"fmt"
	"hash/fnv"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
)

// A follower that must give up committed or acknowledged records first copies them into a directory beside its log, named
//
//	<topic>-<partition>.saved<first offset>x<hash>-stray
//
// It has partition.metadata, and one segment file with the batches as they were stored, so those of an encrypted topic stay
// sealed. The name ends like that of a stray log, so Apache Kafka and earlier versions leave it alone. Only an operator deletes it.
// It is no larger than what the truncation then frees.

const (
	savedTailPrefix = "saved"
	savedTailChunk  = 1 << 20 // bytes that are copied at once
)

// SaveTail durably copies all batches from the one with offset on, and returns the directory of the copy. The path is empty if
// there are no such batches. A repeated call for the same records finds the earlier copy. No other goroutine may append to the log
// or truncate it during the call. An error leaves no copy, and a failed write does not take the log out of service.
func (l *Log) SaveTail(offset int64) (path string, err error) {
	from, end := max(offset, l.LocalStartOffset()), l.LogEndOffset()
	if from >= end {
		return "", nil
	}
	fsys, dir := l.manager.opts.FS, l.location.Load().dir
	path = filepath.Join(dir.path, l.savedTailName(from, end, straySuffix))
	if _, err := fsys.Stat(path); isNotExist(err) {
		// A start removes a directory with this suffix, so a crash leaves no partial copy.
		partial := filepath.Join(dir.path, l.savedTailName(from, end, deleteSuffix))
		err = l.copyTail(partial, from, end)
		if err == nil {
			err = fsys.Rename(partial, path)
		}
		if err != nil {
			return "", fmt.Errorf("save the records of %v from offset %d: %w", l.partition, from, errors.Join(err, fsys.RemoveAll(partial)))
		}
	} else if err != nil {
		return "", err
	}
	if err := fsys.SyncDir(dir.path); err != nil {
		return "", err
	}
	l.manager.noteSavedTail(path)
	return path, nil
}

// savedTailName returns a directory name that is the same for the same records, and differs for others.
func (l *Log) savedTailName(from, end int64, suffix string) string {
	h := fnv.New64a()
	fmt.Fprint(h, l.partition.Topic, l.TopicID(), end, l.EpochForOffset(end-1), l.BytesFrom(from, UpToLogEnd))
	rest := fmt.Sprintf("-%d.%s%dx%016x", l.partition.Partition, savedTailPrefix, from, h.Sum64())
	return l.partition.Topic[:min(len(l.partition.Topic), 255-len(rest)-len(suffix))] + rest + suffix
}

// copyTail writes and syncs the files of a saved tail in a new directory.
func (l *Log) copyTail(target string, from, end int64) (err error) {
	fsys, dir := l.manager.opts.FS, l.location.Load().dir
	// The copy must not fill the disk for the other logs, again at each attempt.
	total, usable := dir.totalAndFreeBytes()
	if needed := l.BytesFrom(from, UpToLogEnd) + minFreeBytes(total); total > 0 && usable < needed {
		return &DiskFullError{Dir: dir.path, Usable: usable, Needed: needed}
	}
	if err := fsys.MkdirAll(target, 0o755); err != nil {
		return err
	}
	if id := l.TopicID(); !id.IsZero() {
		if err := checkpoint.WritePartitionMetadata(fsys, target, id); err != nil {
			return err
		}
	}
	f, err := fsys.OpenFile(filepath.Join(target, segmentName(from, ".log")), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if err := l.copyBatches(f, from, end); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	return fsys.SyncDir(target)
}

// copyBatches writes the stored batches between two offsets to the start of a file.
func (l *Log) copyBatches(f File, from, end int64) error {
	var batches []byte
	for pos := int64(0); from < end; pos += int64(len(batches)) {
		data, err := l.ReadLocal(from, savedTailChunk, UpToLogEnd, true)
		if damage, ok := errors.AsType[*DamageError](err); ok {
			from, batches = damage.To, batches[:0] // no replica can repair a tail that is about to be truncated
			continue
		}
		if err != nil {
			return err
		}
		batches, err = data.Region.AppendStored(batches[:0])
		data.Region.Release()
		if err != nil || len(batches) == 0 { // a compacted log can end in a gap
			return err
		}
		if _, err := f.WriteAt(batches, pos); err != nil {
			return err
		}
		from = data.NextOffset
	}
	return nil
}

// isSavedTail reports whether the name of a stray directory is that of a saved tail.
func isSavedTail(name string) bool {
	return strings.HasPrefix(name[strings.LastIndexByte(name, '.')+1:], savedTailPrefix)
}

func (m *Manager) noteSavedTail(path string) {
	m.savedMu.Lock()
	defer m.savedMu.Unlock()
	if at, found := slices.BinarySearch(m.savedTails, path); !found {
		m.savedTails = slices.Insert(m.savedTails, at, path)
	}
}

// SavedTails returns the directories that [Log.SaveTail] has written, also before this start, and that are still there. They
// are sorted. Any goroutine may call it.
func (m *Manager) SavedTails() []string {
	m.savedMu.Lock()
	paths := slices.Clone(m.savedTails)
	m.savedMu.Unlock()
	return slices.DeleteFunc(paths, func(path string) bool {
		_, err := m.opts.FS.Stat(path)
		return isNotExist(err)
	})
}
