package replica

import (
	"fmt"
	"path/filepath"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A replica of a tiered partition must sometimes begin again at a higher offset, because the records before it are in the object
// store. It cannot wait for the store, and it may have the last copy of records that the store has lost. So it moves its segment
// files into a directory beside the log, which is an old log of the kind [Aside].
//
// That takes no room, and copies nothing. The tiering manager then looks into the store. It deletes the directory, or makes it a
// saved tail, which only an operator deletes.

// prepareAsideLocked creates the directory for the segments of a log that will begin again at offset. The result is nil if
// the log has no record below offset that the partition keeps in the object store.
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
