package index

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"os"
	"slices"
	"sync"

	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// AbortedTxn is an entry of a transaction index, 34 bytes:
//
//	 0 version             2   0
//	 2 producer id         8
//	10 first offset        8
//	18 last offset         8   of the abort marker
//	26 last stable offset  8
type AbortedTxn struct {
	ProducerID       int64
	FirstOffset      int64 // offset of the transaction's first batch
	LastOffset       int64 // offset of the transaction's abort marker
	LastStableOffset int64 // the last stable offset once the marker is replicated
}

// AbortedTxnSize is the size of an [AbortedTxn] in the file.
const AbortedTxnSize = 34

const abortedTxnVersion = 0

// ErrCorruptTxnIndex says that a transaction index cannot be used and must be rebuilt.
var ErrCorruptTxnIndex = errors.New("transaction index is corrupt")

// AppendAbortedTxn appends the bytes of an entry to dst.
func AppendAbortedTxn(dst []byte, t AbortedTxn) []byte {
	be := binary.BigEndian
	dst = be.AppendUint16(dst, abortedTxnVersion)
	dst = be.AppendUint64(dst, uint64(t.ProducerID))
	dst = be.AppendUint64(dst, uint64(t.FirstOffset))
	dst = be.AppendUint64(dst, uint64(t.LastOffset))
	return be.AppendUint64(dst, uint64(t.LastStableOffset))
}

// parseAbortedTxn parses the entry at the start of b. b must hold a whole entry.
func parseAbortedTxn(b []byte) (AbortedTxn, error) {
	be := binary.BigEndian
	if v := int16(be.Uint16(b)); v != abortedTxnVersion {
		return AbortedTxn{}, fmt.Errorf("%w: version %d is unknown", ErrCorruptTxnIndex, v)
	}
	return AbortedTxn{
		ProducerID:       int64(be.Uint64(b[2:])),
		FirstOffset:      int64(be.Uint64(b[10:])),
		LastOffset:       int64(be.Uint64(b[18:])),
		LastStableOffset: int64(be.Uint64(b[26:])),
	}, nil
}

// ParseTxns reads the contents of a transaction index. A partial entry at the end is
// left out, as Apache does.
func ParseTxns(b []byte) ([]AbortedTxn, error) {
	txns := make([]AbortedTxn, 0, len(b)/AbortedTxnSize)
	for ; len(b) >= AbortedTxnSize; b = b[AbortedTxnSize:] {
		t, err := parseAbortedTxn(b)
		if err != nil {
			return nil, err
		}
		txns = append(txns, t)
	}
	return txns, nil
}

// Txn is the .txnindex file of a segment: the aborted transactions whose markers are in the segment, in
// the order of their markers. Consumers that read committed records get these entries with their fetches. Most
// segments have no aborted transactions, and then neither a file nor a Txn.
//
// The file is opened for each use, because aborts are rare and a frequently read index stays in the page cache. Any
// goroutine may read entries. The methods that modify the index must be called with the log's lock held.
//
// The format has no checksum, so a Txn remembers what it has first read and then written. If the file differs from that, a read
// fails with [ErrCorruptTxnIndex] before it returns a wrong entry. Appends and truncations still succeed.
type Txn struct {
	fs vfs.FS

	mu      sync.Mutex // guards the fields below; they are changed only with the log's lock held too
	path    string
	file    txnFile
	pending []AbortedTxn // entries that are not in the file yet, see [Txn.AddPending]
}

// txnBlockSize is how many bytes of a transaction index are read and verified at once.
const txnBlockSize = 60 * AbortedTxnSize

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// txnFile says what the file of a transaction index should contain.
type txnFile struct {
	size       int64    // bytes of entries in the file; -1 until the file has been read
	lastOffset int64    // LastOffset of the newest entry in the file, or -1
	sum        uint32   // CRC-32C of all entries
	blockSums  []uint32 // the value of sum at the end of each full block; only appended to, so readers can share it
	isCorrupt  bool     // the right contents are unknown, and all reads fail
}

// add counts one more entry, and returns its bytes.
func (f *txnFile) add(t AbortedTxn) []byte {
	entry := AppendAbortedTxn(nil, t)
	f.size, f.lastOffset, f.sum = f.size+AbortedTxnSize, t.LastOffset, crc32.Update(f.sum, castagnoli, entry)
	if f.size%txnBlockSize == 0 {
		f.blockSums = append(f.blockSums, f.sum)
	}
	return entry
}

// sumAt returns the checksum of the bytes before position, which is the end of a block or of the file.
func (f *txnFile) sumAt(position int64) uint32 {
	if position == f.size {
		return f.sum
	}
	return f.blockSums[position/txnBlockSize-1]
}

// checksum has the number of entries in its upper half, and their CRC in the lower.
func (f *txnFile) checksum() int64 {
	if f.isCorrupt {
		return math.MaxInt64 // no file has that many entries
	}
	return max(f.size, 0)/AbortedTxnSize<<32 | int64(f.sum)
}

// OpenTxn returns the index stored at path. It does no I/O, and the file need not exist.
func OpenTxn(fsys vfs.FS, path string) *Txn {
	return &Txn{fs: fsys, path: path, file: txnFile{size: -1, lastOffset: -1}}
}

// NewTxn returns an index with the given entries, and the content that the caller must store at path.
func NewTxn(fsys vfs.FS, path string, entries []AbortedTxn) (_ *Txn, content []byte) {
	x := &Txn{fs: fsys, path: path, file: txnFile{lastOffset: -1}}
	for _, t := range entries {
		content = append(content, x.file.add(t)...)
	}
	return x, content
}

// Checksum returns a value for [Txn.Expect] that describes the entries in the file. It is 0 if there are none.
func (x *Txn) Checksum() int64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.file.checksum()
}

// Count returns the number of entries that the file is known to have.
func (x *Txn) Count() int64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	return max(x.file.size, 0) / AbortedTxnSize
}

// Expect marks the index as corrupt unless it begins with the entries that it had when [Txn.Checksum] returned checksum.
func (x *Txn) Expect(checksum int64) error {
	if err := x.loadEndIfUnknown(); err != nil || x.file.checksum() == checksum {
		return err
	}
	var prefix txnFile
	err := x.eachInFile(x.path, x.file, func(t AbortedTxn) bool {
		prefix.add(t)
		return prefix.checksum() != checksum
	})
	if err != nil && !errors.Is(err, ErrCorruptTxnIndex) {
		return err
	}
	if prefix.checksum() != checksum {
		x.MarkCorrupt()
	}
	return nil
}

// MarkCorrupt makes all later reads fail with [ErrCorruptTxnIndex].
func (x *Txn) MarkCorrupt() { x.setFile(txnFile{lastOffset: -1, isCorrupt: true}) }

// Path returns the path of the file, which need not exist.
func (x *Txn) Path() string {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.path
}

// SetPath is called when the file has been renamed.
func (x *Txn) SetPath(path string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.path = path
}

// each calls fn for the entries in order until it returns false.
func (x *Txn) each(fn func(AbortedTxn) bool) error {
	x.mu.Lock()
	path, file, pending := x.path, x.file, x.pending
	x.mu.Unlock()
	last, goOn := int64(-1), true
	err := x.eachInFile(path, file, func(t AbortedTxn) bool {
		last, goOn = t.LastOffset, fn(t)
		return goOn
	})
	for i := 0; err == nil && goOn && i < len(pending); i++ {
		if pending[i].LastOffset > last { // skip entries that were written to the file since the copy above
			goOn = fn(pending[i])
		}
	}
	return err
}

// eachInFile calls fn for each entry of the file that want describes, until fn returns false. If the file has not been read before,
// nothing is verified: a missing file has no entries, and an incomplete entry at the end is ignored.
func (x *Txn) eachInFile(path string, want txnFile, fn func(AbortedTxn) bool) error {
	corrupt := func(why string) error { return fmt.Errorf("%w: %s %s", ErrCorruptTxnIndex, path, why) }
	if want.isCorrupt {
		return corrupt("does not have the entries that were written")
	}
	size := want.size
	if size == 0 {
		return nil
	}
	f, err := x.fs.OpenFile(path, os.O_RDONLY, 0)
	switch isMissing := errors.Is(err, os.ErrNotExist); {
	case isMissing && size > 0:
		return corrupt("is missing")
	case isMissing:
		return nil
	case err != nil:
		return fmt.Errorf("read transaction index: %w", err)
	}
	defer f.Close() //nolint:errcheck // read only
	b := make([]byte, txnBlockSize)
	var sum uint32
	for position := int64(0); ; {
		if size >= 0 {
			b = b[:min(int64(len(b)), size-position)]
		}
		n, err := f.ReadAt(b, position)
		if vfs.IsUnreadable(err) {
			return corrupt("is unreadable")
		}
		if err != nil && err != io.EOF { //nolint:errorlint // only a bare io.EOF is a clean end
			return fmt.Errorf("read transaction index: %w", err)
		}
		sum = crc32.Update(sum, castagnoli, b[:n])
		if size >= 0 && (n < len(b) || sum != want.sumAt(position+int64(n))) {
			return corrupt("is short or has changed")
		}
		whole := n - n%AbortedTxnSize
		for entry := range slices.Chunk(b[:whole], AbortedTxnSize) {
			t, err := parseAbortedTxn(entry)
			if err != nil {
				return fmt.Errorf("read transaction index %s: %w", path, err)
			}
			if !fn(t) {
				return nil
			}
		}
		position += int64(whole)
		if n < len(b) || position == size {
			return nil
		}
	}
}

// Append adds an aborted transaction. Its last offset must be higher than that of every existing entry.
func (x *Txn) Append(t AbortedTxn) error {
	if err := x.FlushPending(); err != nil {
		return err
	}
	return x.write(t)
}

// AddPending adds an aborted transaction in memory only, because there is no disk space, memory or descriptor to write it.
// Its marker is in the log, so readers must learn of it. After a kill, the next start adds the missing entries from
// the batches that follow its producer snapshot. So no snapshot may be taken above the marker until
// [Txn.FlushPending] has succeeded.
func (x *Txn) AddPending(t AbortedTxn) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.pending = append(x.pending, t)
}

// FlushPending writes the entries that AddPending has kept in memory. It writes one at a time, so that a failed write never leaves a
// complete entry behind and the next write overwrites the partial one.
func (x *Txn) FlushPending() error {
	for len(x.pending) > 0 {
		if err := x.write(x.pending[0]); err != nil {
			return err
		}
		x.mu.Lock()
		x.pending = x.pending[1:]
		x.mu.Unlock()
	}
	return nil
}

// write adds an entry to the file.
func (x *Txn) write(t AbortedTxn) error {
	if err := x.loadEndIfUnknown(); err != nil || x.file.isCorrupt {
		return err // the rebuild of a corrupt index finds the marker
	}
	if t.LastOffset <= x.file.lastOffset {
		return fmt.Errorf("append to transaction index %s: last offset %d is not above %d", x.path, t.LastOffset, x.file.lastOffset)
	}
	f, err := x.fs.OpenFile(x.path, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return fmt.Errorf("append to transaction index: %w", err)
	}
	file := x.file
	err = vfs.WriteOver(f, file.add(t), x.file.size)
	if err = errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("append to transaction index: %w", err)
	}
	x.setFile(file)
	return nil
}

func (x *Txn) setFile(file txnFile) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.file = file
}

// loadEndIfUnknown reads the file to find its size, last offset and checksums, unless they are already known.
func (x *Txn) loadEndIfUnknown() error {
	if x.file.size >= 0 {
		return nil
	}
	file := txnFile{lastOffset: -1}
	err := x.eachInFile(x.path, x.file, func(t AbortedTxn) bool {
		file.add(t)
		return true
	})
	if err == nil {
		x.setFile(file)
	}
	return err
}

// All returns all entries.
func (x *Txn) All() ([]AbortedTxn, error) {
	var all []AbortedTxn
	err := x.each(func(t AbortedTxn) bool {
		all = append(all, t)
		return true
	})
	return all, err
}

// CollectAbortedTxns appends to dst the transactions that overlap the offsets from fetchOffset up to, not including,
// upperBound. It reports whether the search is done: no later segment can have more of them.
func (x *Txn) CollectAbortedTxns(dst []AbortedTxn, fetchOffset, upperBound int64) (_ []AbortedTxn, done bool, err error) {
	err = x.each(func(t AbortedTxn) bool {
		if t.LastOffset >= fetchOffset && t.FirstOffset < upperBound {
			dst = append(dst, t)
		}
		// Transactions that end later begin at or after the last stable offset of this entry. That value is capped here
		// because it can be too high in entries that a follower wrote, if the follower ran Apache Kafka or an earlier
		// version of this program. See lastStableOffset in package producer.
		done = min(t.LastStableOffset, t.LastOffset+1) >= upperBound
		return !done
	})
	return dst, done, err
}

// TruncateTo removes the transactions whose markers are at or after offset.
func (x *Txn) TruncateTo(offset int64) error {
	kept, above := txnFile{lastOffset: -1}, false
	err := x.eachInFile(x.path, x.file, func(t AbortedTxn) bool {
		if above = t.LastOffset >= offset; above {
			return false
		}
		kept.add(t)
		return true
	})
	if errors.Is(err, ErrCorruptTxnIndex) {
		x.MarkCorrupt()
	} else if err != nil {
		return err
	}
	if above {
		if err := x.truncate(kept); err != nil {
			return err
		}
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	for n := len(x.pending); n > 0 && x.pending[n-1].LastOffset >= offset; n-- {
		x.pending = x.pending[: n-1 : n-1]
	}
	return nil
}

// Reset removes all transactions.
func (x *Txn) Reset() error {
	if err := x.truncate(txnFile{lastOffset: -1}); err != nil {
		return err
	}
	x.DropPending()
	return nil
}

// DropPending drops the entries that [Txn.AddPending] has added.
func (x *Txn) DropPending() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.pending = nil
}

func (x *Txn) truncate(kept txnFile) error {
	f, err := x.fs.OpenFile(x.path, os.O_WRONLY, 0o644)
	if err == nil {
		err = errors.Join(f.Truncate(kept.size), f.Close())
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("truncate transaction index: %w", err)
	}
	x.setFile(kept)
	return nil
}

// SanityCheck reads the file of a segment that begins at baseOffset. It returns [ErrCorruptTxnIndex] if an entry is
// impossible. Otherwise later reads are verified against what it has read.
func (x *Txn) SanityCheck(baseOffset int64) error {
	var corrupt error
	last, file := baseOffset-1, txnFile{lastOffset: -1}
	err := x.each(func(t AbortedTxn) bool {
		file.add(t)
		if t.LastOffset <= last || t.FirstOffset < 0 || t.FirstOffset >= t.LastOffset || t.ProducerID < 0 {
			corrupt = fmt.Errorf("%w: %s: invalid entry %+v after offset %d, in the segment with base offset %d", ErrCorruptTxnIndex, x.path, t, last, baseOffset)
		}
		last = t.LastOffset
		return corrupt == nil
	})
	if err == nil && corrupt == nil && x.file.size < 0 {
		x.setFile(file)
	}
	return errors.Join(err, corrupt)
}
