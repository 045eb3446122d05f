package log

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// progressName is the name of the [progressFile] in a data directory. Apache Kafka ignores this file.
const progressName = ".barnabas-progress"

// progressFile records how far each log has been written, one to four times a second and without syncing. Each such
// record is called a progress note. If the broker is killed, the page cache survives, so everything written before a note is
// complete and the next start need not check it. If the machine reboots or the file system is mounted again, the page cache is
// lost and the notes are worthless. The file therefore begins with the ids of the boot and the mount. If one has changed,
// recovery trusts only the recovery point.
//
// After a failed sync the page cache cannot be trusted either: the kernel drops pages that it could not write, or keeps them
// and never writes them. In that case the magic at the start of the file is replaced with progressFailed, and the next start
// checks everything above the recovery points and writes it again.
//
// The file is append-only. It has a header with the magic and the two ids, followed by records:
//
//	0 CRC-32C   4   checksum of the note
//	4 length    2   size of the note in bytes
//	6 the note, see [progressNote]
//
// If a log has several records, the last one is used. After an incomplete or damaged record, no log is trusted.
type progressFile struct {
	fs      FS
	path    string
	bootID  string
	mountID string

	mu     sync.Mutex
	file   File
	size   int64
	buf    []byte
	failed bool   // the directory has failed, so no more notes are written
	kept   []byte // encoded notes that are copied into each new file, see progressFile.keepNote
}

const (
	progressMagic   = "BNPROG01"
	progressFailed  = "BNFAIL01" // replaces progressMagic after the directory has failed
	progressMaxSize = 64 << 20
	progressGrown   = 4 << 20 // the file is rewritten without old notes when it exceeds this size
)

// progressNote records how far one log had been written at some moment.
type progressNote struct {
	partition    protocol.TopicPartition
	topicID      protocol.UUID
	logEndOffset int64
	base         int64 // base offset of the active segment; -1 if nothing above the recovery point may be trusted
	size         int64 // size of the active segment in bytes
	noProducers  bool  // no producer was known
	epochs       []EpochEntry
	abortCount   int64 // entries of all transaction indexes
}

// Special values of progressNote.base for a log that could not be loaded. They show a later startup that the log has not
// been checked since the page cache was lost (baseLostMemory) or since the directory failed (baseFailed).
const (
	baseLostMemory = -2
	baseFailed     = -3
)

// The number of leader epochs in a note, which holds the newest ones. Older epochs must already be in the log's own epoch
// file, because recovery does not read the batches that the note covers.
const progressEpochs = 8

var progressTable = crc32.MakeTable(crc32.Castagnoli)

func newProgressFile(fsys FS, dir string) *progressFile {
	return &progressFile{fs: fsys, path: filepath.Join(dir, progressName)}
}

func (n *progressNote) append(dst []byte) []byte {
	start := len(dst)
	dst = append(dst, 0, 0, 0, 0, 0, 0)
	dst = binary.AppendUvarint(dst, uint64(len(n.partition.Topic)))
	dst = append(dst, n.partition.Topic...)
	dst = binary.AppendVarint(dst, int64(n.partition.Partition))
	dst = append(dst, n.topicID[:]...)
	dst = binary.AppendVarint(dst, n.logEndOffset)
	dst = binary.AppendVarint(dst, n.base)
	dst = binary.AppendVarint(dst, n.size)
	flags := byte(0)
	if n.noProducers {
		flags = 1
	}
	dst = append(dst, flags, byte(len(n.epochs)))
	for _, e := range n.epochs {
		dst = binary.AppendVarint(dst, int64(e.Epoch))
		dst = binary.AppendVarint(dst, e.StartOffset)
	}
	if n.abortCount > 0 {
		dst = binary.AppendVarint(dst, n.abortCount)
	}
	body := dst[start+6:]
	binary.BigEndian.PutUint32(dst[start:], crc32.Checksum(body, progressTable))
	binary.BigEndian.PutUint16(dst[start+4:], uint16(len(body)))
	return dst
}

// binaryReader decodes the fields of this program's own binary files. It sets its field bad if the input ends too early.
type binaryReader struct {
	b   []byte
	bad bool
}

func (r *binaryReader) varint() int64 {
	zigzag := r.uvarint()
	return int64(zigzag>>1) ^ -int64(zigzag&1)
}

func (r *binaryReader) uvarint() uint64 {
	v, n := binary.Uvarint(r.b)
	if n <= 0 {
		r.bad, r.b = true, nil
		return 0
	}
	r.b = r.b[n:]
	return v
}

func (r *binaryReader) bytes(n uint64) []byte {
	if n > uint64(len(r.b)) {
		r.bad, r.b = true, nil
		return nil
	}
	b := r.b[:n]
	r.b = r.b[n:]
	return b
}

func (r *binaryReader) byte() byte {
	if b := r.bytes(1); b != nil {
		return b[0]
	}
	return 0
}

func (r *binaryReader) uuid() (u protocol.UUID) {
	copy(u[:], r.bytes(16))
	return u
}

func parseProgressNote(b []byte) (n progressNote, ok bool) {
	r := binaryReader{b: b}
	n.partition.Topic = string(r.bytes(r.uvarint()))
	partition := r.varint()
	n.topicID = r.uuid()
	n.logEndOffset, n.base, n.size = r.varint(), r.varint(), r.varint()
	n.noProducers = r.byte()&1 != 0
	for range r.byte() {
		e := EpochEntry{Epoch: int32(r.varint()), StartOffset: r.varint()}
		if r.bad {
			break
		}
		n.epochs = append(n.epochs, e)
	}
	if len(r.b) > 0 {
		n.abortCount = r.varint()
	}
	n.partition.Partition = int32(partition)
	return n, !r.bad && partition >= 0 && partition <= math.MaxInt32
}

func (p *progressFile) header() []byte {
	return []byte(progressMagic + p.bootID + " " + p.mountID + "\n")
}

// read returns the newest note of each log, or nil if the notes are from an earlier boot or mount. failed reports that
// the directory failed during this boot, so that the page cache cannot be trusted.
func (p *progressFile) read() (notes map[protocol.TopicPartition]progressNote, failed bool, err error) {
	b, err := vfs.ReadFile(p.fs, p.path, progressMaxSize)
	if isNotExist(err) {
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
	notes = make(map[protocol.TopicPartition]progressNote)
	for b = b[len(header):]; len(b) >= 6; {
		length := int(binary.BigEndian.Uint16(b[4:]))
		if length == 0 || len(b) < 6+length || crc32.Checksum(b[6:6+length], progressTable) != binary.BigEndian.Uint32(b) {
			// This record or a later one may have invalidated any note. Only the notes that ask for more checks stay.
			maps.DeleteFunc(notes, func(_ protocol.TopicPartition, n progressNote) bool { return n.base >= 0 })
			break
		}
		if n, ok := parseProgressNote(b[6 : 6+length]); ok {
			notes[n.partition] = n
		}
		b = b[6+length:]
	}
	return notes, false, nil
}

// markFailed stops the writing of notes and marks the file so that the next startup trusts nothing above the recovery points.
// This is best effort, because the file system may reject the write.
func (p *progressFile) markFailed() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.failed || p.bootID == "" {
		return
	}
	p.failed = true
	if p.file != nil {
		if _, err := p.file.WriteAt([]byte(progressFailed), 0); err == nil {
			return
		}
	}
	if err := vfs.WriteFile(p.fs, p.path, []byte(progressFailed+p.bootID+"\n"), false); err != nil {
		_ = p.fs.Remove(p.path)
	}
}

// restart replaces the notes of an earlier process, and a mark of failure, when all logs have been checked and synced. An old
// note can describe batches that recovery has removed, and would be taken for a note about the next ones. If the new file
// cannot be written, the old notes are dropped, and the next start trusts no log above its recovery point.
func (p *progressFile) restart(logs []*Log) error {
	p.mu.Lock()
	p.failed = false
	p.mu.Unlock()
	if p.rewrite(logs) == nil {
		return nil
	}
	if info, err := p.fs.Stat(p.path); err == nil && info.IsDir() { // a directory holds no notes
		return p.close(false)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.dropNotesLocked()
}

// keepNote stores a note that is then written at the beginning of each new progress file. It is called during startup for a log
// that could not be loaded, so that the next startup still knows to check that log. Nothing has to be written now, because
// the existing file leads to the same check.
func (p *progressFile) keepNote(n progressNote) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.kept = n.append(p.kept)
}

// addNotes adds a note for each of the logs. The first call begins a new file. Logs that are being truncated get no note
// and are returned in skipped.
func (p *progressFile) addNotes(logs []*Log) (skipped []*Log, err error) {
	if p.bootID == "" || len(logs) == 0 {
		return nil, nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.failed {
		return nil, nil
	}
	if p.file == nil {
		if err := p.rewriteLocked(nil); err != nil {
			return nil, err
		}
	}
	p.buf = p.buf[:0]
	for _, l := range logs {
		if l.failure.Load() != nil {
			continue // the state of its files is unknown
		}
		if l.truncating.Load() {
			skipped = append(skipped, l)
			continue
		}
		n := l.progressNote()
		p.buf = n.append(p.buf)
	}
	return skipped, p.appendLocked()
}

func (p *progressFile) appendLocked() error {
	if err := vfs.WriteOver(p.file, p.buf, p.size); err != nil {
		return err
	}
	p.size += int64(len(p.buf))
	return nil
}

// rewrite replaces the file with a new one that contains only the current notes of the given logs.
func (p *progressFile) rewrite(logs []*Log) error {
	if p.bootID == "" {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.failed {
		return nil
	}
	p.buf = p.buf[:0]
	for _, l := range logs {
		if l.truncating.Load() || l.failure.Load() != nil {
			continue // a log without a note is not trusted
		}
		n := l.progressNote()
		p.buf = n.append(p.buf)
	}
	return p.rewriteLocked(p.buf)
}

func (p *progressFile) rewriteLocked(records []byte) error {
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
	if p.file != nil {
		_ = p.file.Close() // the file has been replaced
	}
	p.file, p.size = f, int64(len(b))
	return nil
}

// needsRewrite reports whether the file should be rewritten.
func (p *progressFile) needsRewrite() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.size > progressGrown
}

// invalidateNote makes the next start check all of the log above its recovery point. It is called with Log.truncating set.
//
// If the disk is full, it drops all notes, and the next start trusts no log above its recovery point. The next note
// begins a new file. Otherwise no topic could be deleted on a full disk to make room.
func (p *progressFile) invalidateNote(l *Log) error {
	if p.bootID == "" {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.failed {
		return nil
	}
	err := error(nil)
	if p.file == nil {
		err = p.rewriteLocked(nil)
	}
	if err == nil {
		n := progressNote{partition: l.partition, topicID: l.TopicID(), base: -1}
		p.buf = n.append(p.buf[:0])
		err = p.appendLocked()
	}
	if vfs.IsDiskFull(err) {
		return p.dropNotesLocked()
	}
	return err
}

// sync makes the notes durable. A full disk is tolerated, because truncations must succeed there.
func (p *progressFile) sync() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.file == nil || p.failed {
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
func (p *progressFile) dropNotesLocked() error {
	if p.file != nil {
		_ = p.file.Close()
		p.file = nil
	}
	if len(p.kept) == 0 {
		if f, err := p.fs.OpenFile(p.path, os.O_RDWR, 0); err == nil {
			truncateErr := f.Truncate(int64(len(p.header())))
			syncErr := f.Sync()
			if errors.Join(truncateErr, syncErr, f.Close()) == nil {
				return nil
			}
		}
	}
	return p.removeLocked()
}

func (p *progressFile) removeLocked() error {
	if p.file != nil {
		_ = p.file.Close()
		p.file = nil
	}
	return removeIfExists(p.fs, p.path)
}

// close closes the file and, if remove is set, deletes it: a start after a clean shutdown does not need it.
func (p *progressFile) close(remove bool) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if remove {
		return p.removeLocked()
	}
	if p.file != nil {
		_ = p.file.Close() // a lost note only makes the next start check more
		p.file = nil
	}
	return nil
}

// progressNote returns the current note of the log. The note's epochs share memory with the epoch cache and must not be
// modified.
func (l *Log) progressNote() progressNote {
	segments, end, size := l.segmentsAndEnd()
	n := progressNote{
		partition: l.partition, topicID: l.TopicID(), logEndOffset: end,
		base: segments.active().baseOffset, size: size, noProducers: !l.producersSeen.Load(),
	}
	for i := 0; i < len(segments) && !n.noProducers; i++ {
		if x := segments[i].txnIndex.Load(); x != nil {
			n.abortCount += x.Count()
		}
	}
	if l.hasPendingTxns.Load() {
		n.base = -1 // a start that believed the note would not rebuild the transaction index
	}
	if c := l.epochs.Load(); c != nil {
		entries := c.Entries()
		n.epochs = entries[max(0, len(entries)-progressEpochs):]
	}
	return n
}
