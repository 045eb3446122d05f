package journal

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/barnabas-broker/barnabas/internal/base/platform"
	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

const (
	// BlockSize is the size of a physical sector. Many disks accept writes of 512 bytes, but then rewrite the whole sector, so a
	// power cut during one frame could damage acknowledged ones. Virtual disks do not report that, so the size is the same for all.
	BlockSize = 4096
	zerosSize = 256 << 10 // a new file is filled by writes of this size
)

// createFile creates a free file of about the given size, which the caller adds to j.files.
func (j *Journal) createFile(size int64) (*journalFile, error) {
	size = min(size, j.maxFileSize)
	// The journal must not take the space that a nearly full disk has left for records and metadata.
	if total, usable := j.dir.TotalAndFreeBytes(); total > 0 {
		size = min(size, max(usable/64, journalMinFileSize/16))
	}
	if err := j.createDir(); err != nil {
		return nil, err
	}
	number := j.lastName.Add(1)
	f := &journalFile{path: j.filePath(number), capacity: size, flag: platform.DirectIO, isFree: true, isReusable: true}
	err := j.format(f, size)
	if errors.Is(err, syscall.EINVAL) { // the file system has no direct I/O, or only with larger blocks
		f.flag = 0
		err = j.format(f, size)
	}
	if err == nil {
		err = j.dir.FS.SyncDir(j.path())
	}
	if err == nil {
		err = j.dir.FS.SyncDir(j.dir.Path)
	}
	if err == nil {
		err = j.createMarker(f, number)
	}
	if err != nil {
		_ = j.removeFile(f) // it has no record, and a start or a clean shutdown removes it otherwise
		return nil, err
	}
	return f, nil
}

// format gives a file a header with a new salt, which makes all of its frames invalid. It also writes zeros up to the position end, so that
// the file system allocates these blocks now. To reserve them with fallocate would not do: the first write to each would then change the
// file system's metadata, and its sync would have to wait for that.
func (j *Journal) format(f *journalFile, end int64) error {
	file, err := j.dir.FS.OpenFile(f.path, os.O_RDWR|os.O_CREATE|f.flag, 0o644)
	if err != nil {
		return err
	}
	defer file.Close() //nolint:errcheck // durability rests on the sync alone
	if system := file.OS(); system != nil && f.firstFrame == 0 {
		platform.DisableCopyOnWrite(system) // otherwise each frame would allocate blocks, and fail on a full disk
	}
	zeros := j.getBuffer(zerosSize)[:zerosSize]
	defer j.buffers.Put(zeros)
	clear(zeros)
	salt := uint64(j.dir.Rand(math.MaxInt64))
	putJournalHeader(zeros[:BlockSize], salt)
	n, err := file.WriteAt(zeros[:BlockSize], 0)
	clear(zeros[:BlockSize])
	// The frames must be invalid before they are erased. Otherwise a power cut could leave records without the later one that voids them.
	if err == nil && f.usedSize > 0 && end > 0 {
		err = vfs.SyncFile(file)
	}
	for pos := int64(n); pos < end && err == nil; pos += int64(n) {
		n, err = file.WriteAt(zeros[:min(zerosSize, roundUp(int(end-pos), BlockSize))], pos)
	}
	if err == nil {
		err = vfs.SyncFile(file)
	}
	f.salt = salt
	return err
}

// StartUpkeep is called after each frame of batches. When a new file has begun, it empties the earlier ones. When a file is half full, it
// prepares the next one.
func (j *Journal) StartUpkeep(frame *Frame) {
	f := frame.file
	if frame.pos == BlockSize {
		j.StartEmptying()
	}
	if half := f.capacity / 2; frame.pos <= half && half < frame.end {
		j.prepareSpareFile()
	}
}

// prepareSpareFile creates the next file in the background, unless there is a free one.
// Each spare file is four times as large as the file before it, up to the limit.
func (j *Journal) prepareSpareFile() {
	j.mu.Lock()
	hasFree := slices.ContainsFunc(j.files, func(f *journalFile) bool { return f.isFree })
	isNeeded := j.current != nil && !hasFree && len(j.files) < MaxFiles
	if !isNeeded || j.isPreparing {
		j.mu.Unlock()
		return
	}
	j.isPreparing = true
	j.spareSize = max(j.spareSize, 4*j.current.capacity)
	size := j.spareSize
	j.mu.Unlock()
	j.dir.GoUnlessNoBackground(func() {
		f, err := j.createFile(size)
		j.mu.Lock()
		defer j.mu.Unlock()
		j.isPreparing = false
		if err != nil {
			j.dir.WarnRateLimited("prepare a file of the journal", err)
			return
		}
		j.files = append(j.files, f)
	})
}

// Erase overwrites all frames up to a sequence with zeros, in the background. The journal has copies of batches, and a file that is used again
// overwrites them only when new frames get that far, which on a quiet broker is never. So when a segment's file is removed, the frames from
// before the segment's deletion are erased too. Otherwise records that had to go could still be read there.
func (j *Journal) Erase(sequence uint64) {
	j.mu.Lock()
	for _, f := range j.files {
		if f.firstFrame != 0 && f.firstFrame <= sequence {
			f.mustErase = true
		}
	}
	j.mu.Unlock()
	j.StartEmptying()
}

// StartEmptying empties the full files in the background. If that fails for a file, the next call tries again.
func (j *Journal) StartEmptying() {
	j.mu.Lock()
	starts := !j.isEmptying && !j.closed && slices.ContainsFunc(j.files, func(f *journalFile) bool { return f.isFull || f.mustErase })
	j.isEmptying = j.isEmptying || starts
	j.mu.Unlock()
	if starts {
		j.dir.GoUnlessNoBackground(j.EmptyFullFiles)
	}
}

// EmptyFullFiles empties all files that are full or must be erased, also those that become so while it runs.
func (j *Journal) EmptyFullFiles() {
	var failed []*journalFile
	var dropped []Member
	for f := j.nextToEmpty(failed); f != nil; f = j.nextToEmpty(failed) {
		logs, err := j.emptyFile(f)
		if err != nil {
			j.dir.WarnRateLimited("empty a file of the journal", err)
			failed = append(failed, f)
		}
		if !f.isOld { // a start writes recovery points that cover all batches
			dropped = append(dropped, logs...)
		}
	}
	j.RenewSyncNotes(dropped) // if carryOverSyncNotes has failed
}

// nextToEmpty returns the oldest file that can be emptied, and marks it as full. If there is none, it ends the emptying and returns nil.
func (j *Journal) nextToEmpty(skipped []*journalFile) *journalFile {
	j.mu.Lock()
	defer j.mu.Unlock()
	isDue := func(f *journalFile) bool {
		voidsOlder := slices.ContainsFunc(j.files, func(older *journalFile) bool { return slices.Contains(older.voidedBy, f) })
		return (f.isFull || f.mustErase) && !voidsOlder && !slices.Contains(skipped, f)
	}
	// The current file comes last, so that writers find another one ready.
	i := slices.IndexFunc(j.files, func(f *journalFile) bool { return f != j.current && isDue(f) })
	if i < 0 {
		i = slices.IndexFunc(j.files, isDue)
	}
	if i < 0 {
		j.isEmptying = false
		return nil
	}
	j.markFullLocked(j.files[i])
	return j.files[i]
}

// emptyFile syncs the logs that have records in a full file, and frees the file. It returns those logs.
func (j *Journal) emptyFile(f *journalFile) ([]Member, error) {
	j.mu.Lock()
	named, newest := maps.Clone(f.logs), f.newest
	j.mu.Unlock()
	if newest != nil {
		<-newest.done // a write that is still under way would land in the file's next use
	}
	logs, err := j.syncMembers(named, f.isOld)
	if err != nil {
		return nil, err
	}
	if f.isOld && len(logs) > 0 {
		// Until a start has written its recovery points, only the old files show that the logs are synced.
		if err := j.storeRecoveryPoints(logs); err != nil {
			j.mu.Lock()
			defer j.mu.Unlock()
			f.isDispensable = true
			return nil, err
		}
	}
	if !f.isOld {
		// The file is emptied also after an error, because that may be what makes room. The notes then follow later.
		if err := j.carryOverSyncNotes(logs); err != nil && !vfs.IsDiskFull(err) {
			j.dir.WarnRateLimited("write the journal", err)
		}
	}
	return logs, j.freeFile(f)
}

// storeRecoveryPoints makes the checkpoint cover all batches of the logs. A start has flushed them, unless the disk was full.
func (j *Journal) storeRecoveryPoints(logs []Member) error {
	for _, l := range logs {
		if err := l.FlushIfBehind(); err != nil {
			return err
		}
	}
	return j.dir.RecoveryPoints.StoreIfStale()
}

// dropDispensableFile removes an old file that waits only for a checkpoint, and reports whether it has. Otherwise no topic could be deleted
// on a full disk, because that needs a new file to void the records in the old one.
func (j *Journal) dropDispensableFile() bool {
	j.mu.Lock()
	var f *journalFile
	if i := slices.IndexFunc(j.files, func(f *journalFile) bool { return f.isDispensable }); i >= 0 {
		f = j.files[i]
	}
	j.mu.Unlock()
	return f != nil && j.dropFile(f) == nil
}

// freeFile makes a full file free, or removes it.
func (j *Journal) freeFile(f *journalFile) error {
	j.mu.Lock()
	f.closeHandles()
	isReused := f.isReusable && f.capacity >= min(j.spareSize, j.maxFileSize) && len(j.files) <= MaxFiles
	erasedSize := int64(0)
	if f.mustErase {
		erasedSize = f.usedSize
	}
	j.mu.Unlock()
	if !isReused {
		return j.dropFile(f)
	}
	err := j.format(f, erasedSize)
	j.mu.Lock()
	defer j.mu.Unlock()
	if err != nil {
		f.isReusable = false
		return err
	}
	if erasedSize > 0 {
		f.firstFrame, f.usedSize, f.mustErase = 0, 0, false
	}
	f.logs, f.voidedBy, f.newest, f.unsynced = nil, nil, nil, 0
	f.isFull, f.isFree = false, true
	return nil
}

// dropFile removes a file from the disk and from the list.
func (j *Journal) dropFile(f *journalFile) error {
	if err := j.removeFile(f); err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.files = slices.DeleteFunc(j.files, func(other *journalFile) bool { return other == f })
	return nil
}

// removeFile removes a file durably. If a power cut brought the file back, a start would restore batches that were truncated since.
// The marker goes first, because a marker without its file means a loss.
func (j *Journal) removeFile(f *journalFile) error {
	if f.marker != "" {
		if err := vfs.RemoveIfExists(j.dir.FS, f.marker); err != nil {
			return err
		}
		if err := j.dir.FS.SyncDir(j.dir.Path); err != nil {
			return err
		}
	}
	if err := vfs.RemoveIfExists(j.dir.FS, f.path); err != nil {
		return err
	}
	if err := j.dir.FS.SyncDir(filepath.Dir(f.path)); !vfs.IsNotExist(err) { // the directory may be lost with the file
		return err
	}
	return nil
}

// createDir creates the journal's directory and its guard, unless they exist. The caller syncs the data directory.
func (j *Journal) createDir() error {
	if err := j.dir.FS.MkdirAll(filepath.Join(j.dir.Path, GuardName), 0o755); err != nil {
		return err
	}
	return j.dir.FS.MkdirAll(j.path(), 0o755)
}

// RemoveDir removes the journal's directory and its guard, if they exist. The caller knows that no file in it is needed, and that none is
// being created.
func (j *Journal) RemoveDir() error {
	isChanged := false
	for _, path := range []string{j.path(), filepath.Join(j.dir.Path, GuardName)} {
		if _, err := j.dir.FS.Stat(path); vfs.IsNotExist(err) {
			continue
		}
		if err := j.dir.FS.RemoveAll(path); err != nil {
			return err
		}
		isChanged = true
	}
	if !isChanged {
		return nil
	}
	return j.dir.FS.SyncDir(j.dir.Path)
}

// closeHandles closes the handles that no frame uses. The caller holds Journal.mu.
func (f *journalFile) closeHandles() {
	for _, file := range f.handles {
		_ = file.Close() // durability rests on the syncs alone
	}
	f.handles = nil
}

// The files of the journal come and go, and a power cut can leave a new one empty. So the journal's directory does not show that a file
// with acknowledged records is missing, empty or short. Each file therefore has a marker: an empty file in the data directory, whose name has
// the file's number and size. The marker exists only while the file is complete and synced.
//
// A program without markers takes one for an empty file of version 1, and removes it with the journal. So no marker outlasts a downgrade.
const journalMarkerFormat = Prefix + "has-%d-%d"

// ParseMarker returns the number and the size of the file that a marker's name describes.
func ParseMarker(name string) (number, size int64, ok bool) {
	if !strings.HasPrefix(name, Prefix) {
		return 0, 0, false
	}
	_, err := fmt.Sscanf(name, journalMarkerFormat, &number, &size)
	return number, size, err == nil
}

// createMarker gives a marker to a new file, whose content and name are durable.
func (j *Journal) createMarker(f *journalFile, number int64) error {
	f.marker = filepath.Join(j.dir.Path, fmt.Sprintf(journalMarkerFormat, number, f.capacity))
	if err := vfs.CreateEmptyFile(j.dir.FS, f.marker); err != nil {
		return err
	}
	return j.dir.FS.SyncDir(j.dir.Path)
}

// Apache Kafka on ZooKeeper runs its shutdown even after it has refused to start beside the journal. It has loaded no log then, so it
// empties the log start offset checkpoints of all its data directories. Records that DeleteRecords has removed would be readable again.
// So the journal's directory has a copy of that checkpoint. The copy cannot be outdated, because Apache Kafka does not run while it exists.

// LogStartsPath returns the path of the copy.
func (j *Journal) LogStartsPath() string {
	return filepath.Join(j.path(), datadir.LogStartCheckpointName)
}

// HasLogStarts reports whether the copy may exist.
func (j *Journal) HasLogStarts() bool {
	_, err := j.dir.FS.Stat(j.LogStartsPath())
	return !vfs.IsNotExist(err)
}

// LogStarts returns the copy of the log start offset checkpoint. Its file need not exist.
func (j *Journal) LogStarts() *checkpoint.File {
	return checkpoint.NewFile(j.dir.FS, j.LogStartsPath())
}

// copyLogStarts writes the copy. It is called before the checkpoint itself is written, whose sync of the data directory also makes the
// name of the journal's directory durable.
func (j *Journal) copyLogStarts(entries []checkpoint.PartitionOffset) error {
	if len(entries) == 0 && !j.HasLogStarts() {
		return nil
	}
	err := j.createDir()
	if err == nil {
		err = j.LogStarts().Write(entries)
	}
	if vfs.IsDiskFull(err) && !j.HasLogStarts() {
		return nil // an unchanged checkpoint needs no space, and a start or a shutdown on a full disk relies on that
	}
	return err
}
