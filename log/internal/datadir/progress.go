package datadir

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"iter"
	"maps"
	"math"
	"os"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// ProgressName is the name of the [Progress] in a data directory. Apache Kafka ignores this file.
const ProgressName = ".barnabas-progress"

// Progress records how far each log has been written, one to four times a second and without syncing. Each such
// record is called a progress note. If the broker is killed, the page cache survives, so everything written before a note is
// complete and the next start need not check it. If the machine reboots or the file system is mounted again, the page cache is
// lost and the notes are worthless. The file therefore begins with the ids of the boot and the mount. If one has changed,
// recovery trusts only the recovery point.
//
// After a failed sync the page cache cannot be trusted either: the kernel drops pages that it could not write, or keeps them
// and never writes them. In that case the magic at the start of the file is replaced with ProgressFailed, and the next start
// checks everything above the recovery points and writes it again.
//
// The file is append-only. It has a header with the magic and the two ids, followed by records:
//
//	0 CRC-32C   4   checksum of the note
//	4 length    2   size of the note in bytes
//	6 the note, see [ProgressNote]
//
// If a log has several records, the last one is used. After an incomplete or damaged record, no log is trusted.
type Progress struct {
	fs      vfs.FS
	path    string
	bootID  string
	mountID string

	mu     sync.Mutex
	file   vfs.File
	size   int64
	buf    []byte
	Failed bool   // the directory has failed, so no more notes are written
	kept   []byte // encoded notes that are copied into each new file, see Progress.KeepNote
}

const (
	progressMagic   = "BNPROG01"
	ProgressFailed  = "BNFAIL01" // replaces progressMagic after the directory has failed
	progressMaxSize = 64 << 20
	progressGrown   = 4 << 20 // the file is rewritten without old notes when it exceeds this size
)

// ProgressNote records how far one log had been written at some moment.
type ProgressNote struct {
	Partition    protocol.TopicPartition
	TopicID      protocol.UUID
	LogEndOffset int64
	Base         int64 // base offset of the active segment; -1 if nothing above the recovery point may be trusted
	Size         int64 // size of the active segment in bytes
	NoProducers  bool  // no producer was known
	Epochs       []checkpoint.EpochEntry
	AbortCount   int64 // entries of all transaction indexes
}

// Special values of ProgressNote.Base for a log that could not be loaded. They show a later startup that the log has not
// been checked since the page cache was lost (BaseLostMemory) or since the directory failed (BaseFailed).
const (
	BaseLostMemory = -2
	BaseFailed     = -3
)

// ProgressEpochs is the number of leader epochs in a note, which holds the newest ones. Older epochs must already be in the log's own
// epoch file, because recovery does not read the batches that the note covers.
const ProgressEpochs = 8

var progressTable = crc32.MakeTable(crc32.Castagnoli)

func (n *ProgressNote) append(dst []byte) []byte {
	start := len(dst)
	dst = append(dst, 0, 0, 0, 0, 0, 0)
	dst = binary.AppendUvarint(dst, uint64(len(n.Partition.Topic)))
	dst = append(dst, n.Partition.Topic...)
	dst = binary.AppendVarint(dst, int64(n.Partition.Partition))
	dst = append(dst, n.TopicID[:]...)
	dst = binary.AppendVarint(dst, n.LogEndOffset)
	dst = binary.AppendVarint(dst, n.Base)
	dst = binary.AppendVarint(dst, n.Size)
	flags := byte(0)
	if n.NoProducers {
		flags = 1
	}
	dst = append(dst, flags, byte(len(n.Epochs)))
	for _, e := range n.Epochs {
		dst = binary.AppendVarint(dst, int64(e.Epoch))
		dst = binary.AppendVarint(dst, e.StartOffset)
	}
	if n.AbortCount > 0 {
		dst = binary.AppendVarint(dst, n.AbortCount)
	}
	body := dst[start+6:]
	binary.BigEndian.PutUint32(dst[start:], crc32.Checksum(body, progressTable))
	binary.BigEndian.PutUint16(dst[start+4:], uint16(len(body)))
	return dst
}

func parseProgressNote(b []byte) (n ProgressNote, ok bool) {
	r := kbin.Reader{Src: b}
	n.Partition.Topic = string(r.Span(int(r.Uvarint())))
	partition := r.Varlong()
	n.TopicID = r.Uuid()
	n.LogEndOffset, n.Base, n.Size = r.Varlong(), r.Varlong(), r.Varlong()
	n.NoProducers = r.Int8()&1 != 0
	for range uint8(r.Int8()) {
		n.Epochs = append(n.Epochs, checkpoint.EpochEntry{Epoch: int32(r.Varlong()), StartOffset: r.Varlong()})
	}
	if len(r.Src) > 0 {
		n.AbortCount = r.Varlong()
	}
	n.Partition.Partition = int32(partition)
	return n, r.Ok() && partition >= 0 && partition <= math.MaxInt32
}

func (p *Progress) header() []byte {
	return []byte(progressMagic + p.bootID + " " + p.mountID + "\n")
}

// Read returns the newest note of each log, or nil if the notes are from an earlier boot or mount. failed reports that
// the directory failed during this boot, so that the page cache cannot be trusted.
func (p *Progress) Read() (notes map[protocol.TopicPartition]ProgressNote, failed bool, err error) {
	b, err := vfs.ReadFile(p.fs, p.path, progressMaxSize)
	if vfs.IsNotExist(err) {
		return nil, false, nil
	}
	if err != nil {
		return nil, vfs.IsUnreadable(err), err // an unreadable file may have the mark of a failure
	}
	if p.bootID == "" || !bytes.HasPrefix(b[min(len(b), len(progressMagic)):], []byte(p.bootID)) {
		return nil, false, nil
	}
	header := p.header()
	if !bytes.HasPrefix(b, header) {
		return nil, !bytes.HasPrefix(b, []byte(progressMagic)), nil
	}
	notes = make(map[protocol.TopicPartition]ProgressNote)
	for b = b[len(header):]; len(b) >= 6; {
		length := int(binary.BigEndian.Uint16(b[4:]))
		if length == 0 || len(b) < 6+length || crc32.Checksum(b[6:6+length], progressTable) != binary.BigEndian.Uint32(b) {
			// This record or a later one may have invalidated any note. Only the notes that ask for more checks stay.
			maps.DeleteFunc(notes, func(_ protocol.TopicPartition, n ProgressNote) bool { return n.Base >= 0 })
			break
		}
		if n, ok := parseProgressNote(b[6 : 6+length]); ok {
			notes[n.Partition] = n
		}
		b = b[6+length:]
	}
	return notes, false, nil
}

// MarkFailed stops the writing of notes and marks the file so that the next startup trusts nothing above the recovery points.
// This is best effort, because the file system may reject the write.
func (p *Progress) MarkFailed() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.Failed || p.bootID == "" {
		return
	}
	p.Failed = true
	if p.file != nil {
		if _, err := p.file.WriteAt([]byte(ProgressFailed), 0); err == nil {
			return
		}
	}
	if err := vfs.WriteFile(p.fs, p.path, []byte(ProgressFailed+p.bootID+"\n"), false); err != nil {
		_ = p.fs.Remove(p.path)
	}
}

// Restart replaces the notes of an earlier process, and a mark of failure, when all logs have been checked and synced. An old
// note can describe batches that recovery has removed, and would be taken for a note about the next ones. If the new file
// cannot be written, the old notes are dropped, and the next start trusts no log above its recovery point.
func (p *Progress) Restart(notes iter.Seq[ProgressNote]) error {
	p.mu.Lock()
	p.Failed = false
	p.mu.Unlock()
	if p.Rewrite(notes) == nil {
		return nil
	}
	if info, err := p.fs.Stat(p.path); err == nil && info.IsDir() { // a directory holds no notes
		return p.Close(false)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.dropNotesLocked()
}

// KeepNote stores a note that is then written at the beginning of each new progress file. It is called during startup for a log
// that could not be loaded, so that the next startup still knows to check that log. Nothing has to be written now, because
// the existing file leads to the same check.
func (p *Progress) KeepNote(n ProgressNote) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.kept = n.append(p.kept)
}

// AddNotes appends notes to the file. The first call begins a new file. The notes are taken with the file's lock held, so none of
// them can overtake [Progress.InvalidateNote].
func (p *Progress) AddNotes(notes iter.Seq[ProgressNote]) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.addLocked(notes)
}

func (p *Progress) addLocked(notes iter.Seq[ProgressNote]) error {
	if p.bootID == "" || p.Failed {
		return nil
	}
	if p.file == nil {
		if err := p.rewriteLocked(nil); err != nil {
			return err
		}
	}
	p.encodeLocked(notes)
	if err := vfs.WriteOver(p.file, p.buf, p.size); err != nil {
		return err
	}
	p.size += int64(len(p.buf))
	return nil
}

func (p *Progress) encodeLocked(notes iter.Seq[ProgressNote]) {
	p.buf = p.buf[:0]
	for n := range notes {
		p.buf = n.append(p.buf)
	}
}

// Rewrite replaces the file with one that has only the given notes. A log without a note is not trusted.
func (p *Progress) Rewrite(notes iter.Seq[ProgressNote]) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.bootID == "" || p.Failed {
		return nil
	}
	p.encodeLocked(notes)
	return p.rewriteLocked(p.buf)
}

func (p *Progress) rewriteLocked(records []byte) error {
	b := slices.Concat(p.header(), p.kept, records)
	f, err := p.fs.OpenFile(p.path+".tmp", os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	if _, err = f.WriteAt(b, 0); err == nil {
		err = p.fs.Rename(p.path+".tmp", p.path)
	}
	if err != nil {
		_ = f.Close()
		return err
	}
	p.closeLocked()
	p.file, p.size = f, int64(len(b))
	return nil
}

// NeedsRewrite reports whether the file should be rewritten.
func (p *Progress) NeedsRewrite() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.size > progressGrown
}

// InvalidateNote makes the next start check all of the log above its recovery point. It is called with segment.Set.Truncating set.
//
// If the disk is full, it drops all notes, and the next start trusts no log above its recovery point. The next note
// begins a new file. Otherwise no topic could be deleted on a full disk to make room.
func (p *Progress) InvalidateNote(tp protocol.TopicPartition, topicID protocol.UUID) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	err := p.addLocked(slices.Values([]ProgressNote{{Partition: tp, TopicID: topicID, Base: -1}}))
	if vfs.IsDiskFull(err) {
		return p.dropNotesLocked()
	}
	return err
}

// Sync makes the notes durable. A full disk is tolerated, because truncations must succeed there.
func (p *Progress) Sync() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.file == nil || p.Failed {
		return nil
	}
	err := p.file.Sync()
	if vfs.IsDiskFull(err) {
		return p.dropNotesLocked()
	}
	return err
}

// dropNotesLocked needs no room on the disk. It keeps the header if it can: without it, the next start would take a kill for a power cut,
// and cut a log off at damage. The kept notes ask for more checks than a header alone would, so with them the file has to go.
func (p *Progress) dropNotesLocked() error {
	p.closeLocked()
	if len(p.kept) == 0 {
		if f, err := p.fs.OpenFile(p.path, os.O_RDWR, 0); err == nil {
			truncateErr := f.Truncate(int64(len(p.header())))
			syncErr := f.Sync()
			if errors.Join(truncateErr, syncErr, f.Close()) == nil {
				return nil
			}
		}
	}
	return vfs.RemoveIfExists(p.fs, p.path)
}

// Close closes the file and, if remove is set, deletes it: a start after a clean shutdown does not need it.
func (p *Progress) Close(remove bool) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closeLocked()
	if remove {
		return vfs.RemoveIfExists(p.fs, p.path)
	}
	return nil
}

func (p *Progress) closeLocked() {
	if p.file != nil {
		_ = p.file.Close() // a lost note only makes the next start check more
		p.file = nil
	}
}
