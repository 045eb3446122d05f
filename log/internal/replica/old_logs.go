package replica

import (
	"errors"
	"fmt"
	"hash/fnv"
	"os"
	"path/filepath"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// savedTailChunk is how many bytes of a tail are copied at once.
const savedTailChunk = 1 << 20

// SaveTail durably copies all batches from the one with offset on, and returns the directory of the copy. The path is empty if
// there are no such batches. A repeated call for the same records finds the earlier copy. No other goroutine may append to the log
// or truncate it during the call. An error leaves no copy, and a failed write does not take the log out of service.
//
// A follower that must truncate committed or acknowledged records first copies them into a directory beside its log, named
//
//	<topic>-<partition>.saved<first offset>x<hash>-stray
//
// It has partition.metadata, and one segment file with the batches as they were stored, so those of an encrypted topic stay
// sealed. The name ends like that of a stray log, so Apache Kafka and earlier versions leave it alone. Only an operator deletes it.
// It is no larger than what the truncation then frees.
func (l *Log) SaveTail(offset int64) (path string, err error) {
	from, end := max(offset, l.LocalStartOffset()), l.LogEndOffset()
	if from >= end {
		return "", nil
	}
	fsys, dir := l.files.FS, l.files.DataDir
	path = filepath.Join(dir.Path, l.savedTailName(from, end, datadir.StraySuffix))
	if _, err := fsys.Stat(path); vfs.IsNotExist(err) {
		// A start removes a directory with this suffix, so a crash leaves no partial copy.
		partial := filepath.Join(dir.Path, l.savedTailName(from, end, datadir.DeleteSuffix))
		err = l.copyTail(partial, from, end)
		if err == nil {
			err = fsys.Rename(partial, path)
		}
		if err != nil {
			return "", fmt.Errorf("save the records of %v from offset %d: %w", l.files.Partition, from, errors.Join(err, fsys.RemoveAll(partial)))
		}
	} else if err != nil {
		return "", err
	}
	if err := fsys.SyncDir(dir.Path); err != nil {
		return "", err
	}
	l.node.OldLogs.Add(datadir.OldLog{Kind: datadir.Saved, DataDir: dir.Path, Path: path, TopicPartition: l.files.Partition})
	return path, nil
}

// savedTailName returns a directory name that is the same for the same records, and differs for others.
func (l *Log) savedTailName(from, end int64, suffix string) string {
	h := fnv.New64a()
	fmt.Fprint(h, l.files.Partition.Topic, l.TopicID(), end, l.EpochForOffset(end-1), l.BytesFrom(from, segment.UpToLogEnd))
	return datadir.LogDirName(l.files.Partition, fmt.Sprintf("%s%dx%016x%s", datadir.SavedPrefix, from, h.Sum64(), suffix))
}

// copyTail writes and syncs the files of a saved tail in a new directory.
func (l *Log) copyTail(target string, from, end int64) (err error) {
	fsys, dir := l.files.FS, l.files.DataDir
	// The copy must not fill the disk for the other logs, again at each attempt.
	total, usable := dir.TotalAndFreeBytes()
	if needed := l.BytesFrom(from, segment.UpToLogEnd) + datadir.MinFreeBytes(total); total > 0 && usable < needed {
		return &datadir.DiskFullError{Dir: dir.Path, Usable: usable, Needed: needed}
	}
	if err := fsys.MkdirAll(target, 0o755); err != nil {
		return err
	}
	if id := l.TopicID(); !id.IsZero() {
		if err := checkpoint.WritePartitionMetadata(fsys, target, id); err != nil {
			return err
		}
	}
	f, err := fsys.OpenFile(filepath.Join(target, segment.FileName(from, segment.LogSuffix)), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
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
func (l *Log) copyBatches(f vfs.File, from, end int64) error {
	var batches []byte
	for pos := int64(0); from < end; pos += int64(len(batches)) {
		data, err := l.ReadLocal(from, savedTailChunk, segment.UpToLogEnd, true)
		if damage, ok := errors.AsType[*segment.DamageError](err); ok {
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

// prepareAsideLocked creates the directory for the segments of a log that will begin again at offset. The result is nil if
// the log has no record below offset that the partition keeps in the object store.
//
// A replica of a tiered partition must sometimes begin again at a higher offset, because the records before it are in the object
// store. It cannot wait for the store, and it may have the last copy of records that the store has lost. So it moves its segment
// files into a directory beside the log, which is an old log of the kind [datadir.Aside].
//
// That takes no room, and copies nothing. The tiering manager then looks into the store. It deletes the directory, or makes it a
// saved tail, which only an operator deletes.
func (l *Log) prepareAsideLocked(offset int64) (*datadir.OldLog, error) {
	_, remote := l.remotePart()
	aside := &datadir.OldLog{Kind: datadir.Aside, DataDir: l.DataDir(), TopicPartition: l.files.Partition, TopicID: l.TopicID(),
		StartOffset: max(l.LocalStartOffset(), remote.Start), EndOffset: min(l.LogEndOffset(), offset)}
	if !remote.Exists || aside.StartOffset >= aside.EndOffset || l.IsFuture() {
		return nil, nil
	}
	id := protocol.NewUUID()
	aside.Path = filepath.Join(l.DataDir(), datadir.LogDirName(l.files.Partition, fmt.Sprintf(datadir.AsideFormat, aside.StartOffset, aside.EndOffset, id[:8])))

	fsys := l.files.FS
	if err := fsys.MkdirAll(aside.Path, 0o755); err != nil {
		return nil, err
	}
	if err := checkpoint.WritePartitionMetadata(fsys, aside.Path, aside.TopicID); err != nil {
		return nil, err
	}
	return aside, fsys.SyncDir(l.DataDir())
}

// moveAsideLocked moves the files with the batches of segments, oldest first. A repeated call goes on where the last has failed.
func (l *Log) moveAsideLocked(segments segment.List, aside *datadir.OldLog) error {
	for _, s := range segments {
		l.files.MarkSegmentGone(s)
		if err := l.files.CloseSegmentLocked(s); err != nil {
			return err
		}
		err := l.files.FS.Rename(s.Path(l.Dir(), segment.LogSuffix), s.Path(aside.Path, segment.LogSuffix))
		if err != nil && !vfs.IsNotExist(err) {
			return err
		}
	}
	return l.files.FS.SyncDir(aside.Path)
}
