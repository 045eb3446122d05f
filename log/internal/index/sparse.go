package index

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"sort"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// The sizes of index entries.
const (
	OffsetEntrySize = 8  // offset relative to the segment's base (4 bytes), file position (4)
	TimeEntrySize   = 12 // timestamp (8 bytes), offset relative to the segment's base (4)
)

// Entry is an entry of an offset index or a time index. In an offset index, the key is the relative last offset of a
// batch and the value is the batch's file position. In a time index, the key is a timestamp and the value is the relative
// last offset of the batch with that timestamp. Keys increase, and values never decrease.
type Entry struct {
	Key   int64
	Value uint32
}

// AppendEntry appends the bytes of an entry to dst.
func AppendEntry(dst []byte, entrySize int, e Entry) []byte {
	if entrySize == OffsetEntrySize {
		dst = binary.BigEndian.AppendUint32(dst, uint32(e.Key))
	} else {
		dst = binary.BigEndian.AppendUint64(dst, uint64(e.Key))
	}
	return binary.BigEndian.AppendUint32(dst, e.Value)
}

func parseIndexEntry(b []byte, entrySize int) Entry {
	if entrySize == OffsetEntrySize {
		return Entry{Key: int64(binary.BigEndian.Uint32(b)), Value: binary.BigEndian.Uint32(b[4:])}
	}
	return Entry{Key: int64(binary.BigEndian.Uint64(b)), Value: binary.BigEndian.Uint32(b[8:])}
}

// The newest entries of an index are kept in memory. When they number MaxLastEntries, they are written to
// the file, and only the newest keptLastEntries stay.
const (
	MaxLastEntries  = 256
	keptLastEntries = 128
)

// Sparse is the offset or time index of the active segment. The newest entries are in memory, the older ones only in
// the file, so that a busy partition needs only a few kilobytes of memory regardless of its segment size. The log's lock
// guards appending; any goroutine may search at the same time.
//
// The file holds exactly the entries written. Unlike Apache Kafka, this program does not preallocate space after them.
// After a clean shutdown the files of both programs are the same.
type Sparse struct {
	fs        vfs.FS
	path      atomic.Pointer[string] // changes only when a log's directory is renamed
	entrySize int

	// before is the segment's other index, or nil; see [Sparse.WriteAfter].
	before *Sparse

	cache   Cache
	last    atomic.Pointer[lastEntries] // never nil
	written int                         // entries in the file; guarded by the log's lock
}

// lastEntries holds the last entries of an index. Invariant: entries below n never change, so a reader needs no lock.
// Every change other than an append creates a new lastEntries.
type lastEntries struct {
	base    int // number of entries before entries[0]
	n       atomic.Int32
	entries []Entry // allocated in full; only the first n entries are valid
}

func newLastEntries(base, capacity int, entries []Entry) *lastEntries {
	t := &lastEntries{base: base, entries: make([]Entry, max(capacity, len(entries)))}
	t.n.Store(int32(copy(t.entries, entries)))
	return t
}

// WriteAfter sets the order in which a segment's two indexes are written: from now on, x.Write calls other.Write first. So after a crash of
// the process, the other index's file covers at least the same batches as this index's file.
func (x *Sparse) WriteAfter(other *Sparse) { x.before = other }

// SetPath is called when the file has been renamed.
func (x *Sparse) SetPath(path string) { x.path.Store(&path) }

// OpenSparse reads the end of the index file at path, which need not exist.
func OpenSparse(fsys vfs.FS, path string, entrySize int) (*Sparse, error) {
	f, err := fsys.OpenFile(path, os.O_RDONLY, 0)
	if errors.Is(err, os.ErrNotExist) {
		return EmptySparse(fsys, path, entrySize), nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // read only
	x := EmptySparse(fsys, path, entrySize)
	count, err := indexFileCount(f, entrySize)
	if err == nil {
		err = x.reload(f, count)
	}
	if vfs.IsUnreadable(err) { // lookups work with any subset of the entries
		return TruncateAndOpen(fsys, path, entrySize, 0)
	}
	return x, err
}

// TruncateAndOpen truncates an index file after its first count entries and opens it.
func TruncateAndOpen(fsys vfs.FS, path string, entrySize, count int) (*Sparse, error) {
	x := EmptySparse(fsys, path, entrySize)
	f, err := fsys.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // a truncation leaves nothing to write back
	if err := f.Truncate(int64(count) * int64(entrySize)); err != nil {
		return nil, err
	}
	return x, x.reload(f, count)
}

// EmptySparse returns an index whose file does not exist yet.
func EmptySparse(fsys vfs.FS, path string, entrySize int) *Sparse {
	x := &Sparse{fs: fsys, entrySize: entrySize}
	x.SetPath(path)
	x.last.Store(newLastEntries(0, 0, nil))
	return x
}

// indexFileCount returns the number of entries in an index file. Apache Kafka preallocates index files, and a crash leaves
// that space filled with zeros. Such trailing zeros are not counted.
func indexFileCount(f vfs.File, entrySize int) (int, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	count := int(info.Size() / int64(entrySize))
	var b [TimeEntrySize]byte
	isZero := func(slot int) bool {
		_, readErr := f.ReadAt(b[:entrySize], int64(slot)*int64(entrySize))
		if readErr != nil && readErr != io.EOF { //nolint:errorlint // only a bare io.EOF is a clean end
			err = readErr
		}
		return b == [TimeEntrySize]byte{}
	}
	// Only the first entry of an index can really be all zeros. Any later zero entry is padding, so search for the first of
	// those.
	if count <= 1 || !isZero(count-1) {
		return count, err
	}
	return 1 + sort.Search(count-1, func(i int) bool { return isZero(i + 1) }), err
}

// reload resets the index to the first count entries of the file f.
func (x *Sparse) reload(f vfs.File, count int) error {
	base := max(0, count-keptLastEntries)
	entries, err := readIndexEntries(f, x.entrySize, base, count)
	if err != nil {
		return err
	}
	x.written = count
	x.last.Store(newLastEntries(base, len(entries), entries))
	return nil
}

func readIndexEntries(f vfs.File, entrySize, from, to int) ([]Entry, error) {
	b := make([]byte, (to-from)*entrySize)
	if n, err := f.ReadAt(b, int64(from)*int64(entrySize)); n < len(b) {
		if err == nil || errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return nil, err
	}
	entries := make([]Entry, to-from)
	for i := range entries {
		entries[i] = parseIndexEntry(b[i*entrySize:], entrySize)
	}
	return entries, nil
}

// Count returns the number of entries. The caller must hold the log's lock, as for the methods that change the index.
func (x *Sparse) Count() int {
	t := x.last.Load()
	return t.base + int(t.n.Load())
}

// Last is the newest entry.
func (x *Sparse) Last() (Entry, bool) {
	t := x.last.Load()
	if n := t.n.Load(); n > 0 {
		return t.entries[n-1], true
	}
	return Entry{}, false
}

// Append adds an entry, whose key must be above all others. It reaches the file with the next [Sparse.Write] at the latest.
func (x *Sparse) Append(e Entry) {
	t := x.last.Load()
	n := int(t.n.Load())
	if n == len(t.entries) {
		t = x.makeRoom(t, n)
		n = int(t.n.Load())
	}
	t.entries[n] = e
	t.n.Store(int32(n + 1))
}

// makeRoom replaces a full buffer, and returns the new one. Normally that is twice as large. Once the buffer has MaxLastEntries
// entries, makeRoom writes it to the file instead, and keeps only its newer half. If that write fails, the buffer grows beyond
// MaxLastEntries, so that no entry is lost. The next call of Write tries again, and returns the error if it fails too.
func (x *Sparse) makeRoom(t *lastEntries, n int) *lastEntries {
	var next *lastEntries
	switch {
	case n < MaxLastEntries:
		next = newLastEntries(t.base, min(MaxLastEntries, max(8, 2*n)), t.entries[:n])
	case x.Write() == nil:
		next = newLastEntries(t.base+n-keptLastEntries, MaxLastEntries, t.entries[n-keptLastEntries:n])
	default:
		next = newLastEntries(t.base, n+MaxLastEntries, t.entries[:n])
	}
	x.last.Store(next)
	return next
}

// Write brings the file up to date, and creates it if there is none.
func (x *Sparse) Write() error {
	t := x.last.Load()
	n := int(t.n.Load())
	if x.written == t.base+n && x.written > 0 {
		return nil
	}
	if x.before != nil {
		if err := x.before.Write(); err != nil {
			return err
		}
	}
	f, err := x.fs.OpenFile(*x.path.Load(), os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	b := make([]byte, 0, (t.base+n-x.written)*x.entrySize)
	for _, e := range t.entries[x.written-t.base : n] {
		b = AppendEntry(b, x.entrySize, e)
	}
	if len(b) > 0 {
		err = vfs.WriteOver(f, b, int64(x.written)*int64(x.entrySize))
	}
	closeErr := f.Close()
	if err := cmp.Or(err, closeErr); err != nil {
		return err
	}
	x.written = t.base + n
	return nil
}

// Truncate keeps the first count entries, in memory and in the file.
func (x *Sparse) Truncate(count int) error {
	t := x.last.Load()
	if count >= t.base+int(t.n.Load()) {
		return nil
	}
	if x.written <= count {
		x.last.Store(newLastEntries(t.base, 0, t.entries[:count-t.base]))
		return nil
	}
	f, err := x.fs.OpenFile(*x.path.Load(), os.O_RDWR|os.O_CREATE, 0o644) // the entries of a removed file become zeros, which lead to the first batch
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // a truncation leaves nothing to write back
	// The entries that stay in memory are read first, because a truncation into an unreadable page fails like a failed disk.
	if _, err := readIndexEntries(f, x.entrySize, max(0, count-keptLastEntries), count); vfs.IsUnreadable(err) {
		count = 0
	}
	if err := f.Truncate(int64(count) * int64(x.entrySize)); err != nil {
		return err
	}
	return x.reload(f, count)
}

// TruncateAbove removes the entries whose key (or value, if byValue is set) is above target. If the file is unreadable, it removes all.
func (x *Sparse) TruncateAbove(target int64, byValue bool) error {
	_, slot, err := x.Lookup(target, byValue)
	if err != nil && !vfs.IsUnreadable(err) {
		return err
	}
	return x.Truncate(slot + 1)
}

// Lookup returns the last entry whose key (or value, if byValue is set) is not above target. slot is the entry's position
// in the index, or -1 if there is no such entry.
func (x *Sparse) Lookup(target int64, byValue bool) (e Entry, slot int, err error) {
	t := x.last.Load()
	entries := t.entries[:t.n.Load()]
	if len(entries) > 0 && !isEntryAbove(entries[0], target, byValue) {
		i := sort.Search(len(entries), func(i int) bool { return isEntryAbove(entries[i], target, byValue) }) - 1
		return entries[i], t.base + i, nil
	}
	if t.base == 0 {
		return Entry{}, -1, nil
	}
	path := func() string { return *x.path.Load() }
	return x.cache.lookup(x.fs, path, x.entrySize, t.base, target, byValue)
}

func isEntryAbove(e Entry, target int64, byValue bool) bool {
	if byValue {
		return int64(e.Value) > target
	}
	return e.Key > target
}

// Cache caches the most recently used pieces of an index file, so that a sequential reader opens the index file only
// once every few megabytes. It is safe for concurrent use. It is discarded when the segment is closed or truncated.
type Cache struct {
	pieces [4]atomic.Pointer[indexPiece]
	next   atomic.Uint32
}

// Reset forgets all pieces.
func (c *Cache) Reset() {
	for i := range c.pieces {
		c.pieces[i].Store(nil)
	}
}

// indexPiece is a run of consecutive entries of an index file. It can serve a lookup if first entry <= target < last entry. The first piece
// of a file also serves all lower targets.
//
// Each piece ends with an extra entry, so that no target falls between two pieces. The extra entry is a copy of the next piece's first
// entry. In the last piece of a complete file, it is a sentinel above all targets.
type indexPiece struct {
	base    int
	entries []Entry
}

// The number of entries in a piece.
const pieceSize = 256

// Lookup is [Sparse.Lookup] for a complete index file. It calls path only if it has to open the file, so that a lookup
// in the cache allocates nothing.
func (c *Cache) Lookup(fsys vfs.FS, path func() string, entrySize int, target int64, byValue bool) (Entry, int, error) {
	return c.lookup(fsys, path, entrySize, -1, target, byValue)
}

// lookup returns the last entry that is not above target, and its number. It searches the first count entries of the file.
// A negative count means that the file is complete and all its entries are searched.
func (c *Cache) lookup(fsys vfs.FS, pathOf func() string, entrySize, count int, target int64, byValue bool) (Entry, int, error) {
	for i := range c.pieces {
		if p := c.pieces[i].Load(); p != nil && p.covers(target, byValue) {
			e, slot := p.find(target, byValue)
			return e, slot, nil
		}
	}
	path := pathOf()
	p, err := readIndexPiece(fsys, path, entrySize, count, target, byValue)
	if err != nil {
		return Entry{}, -1, fmt.Errorf("read %s: %w", path, err)
	}
	e, slot := p.find(target, byValue)
	if p.covers(target, byValue) {
		c.pieces[c.next.Add(1)%uint32(len(c.pieces))].Store(p)
	}
	return e, slot, nil
}

func (p *indexPiece) covers(target int64, byValue bool) bool {
	n := len(p.entries)
	return n > 1 && (p.base == 0 || !isEntryAbove(p.entries[0], target, byValue)) && isEntryAbove(p.entries[n-1], target, byValue)
}

func (p *indexPiece) find(target int64, byValue bool) (Entry, int) {
	i := sort.Search(len(p.entries), func(i int) bool { return isEntryAbove(p.entries[i], target, byValue) }) - 1
	if i < 0 {
		return Entry{}, -1
	}
	return p.entries[i], p.base + i
}

// readIndexPiece reads the piece of an index file that holds the last entry not above target. A file that does not
// exist has no entries.
func readIndexPiece(fsys vfs.FS, path string, entrySize, count int, target int64, byValue bool) (*indexPiece, error) {
	f, err := fsys.OpenFile(path, os.O_RDONLY, 0)
	if errors.Is(err, os.ErrNotExist) {
		return &indexPiece{}, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // read only
	complete := count < 0
	if complete {
		if count, err = indexFileCount(f, entrySize); err != nil {
			return nil, err
		}
	}
	// Find the last piece whose first entry is not above target.
	var b [TimeEntrySize]byte
	low := sort.Search((count-1)/pieceSize, func(before int) bool {
		_, readErr := f.ReadAt(b[:entrySize], int64(before+1)*pieceSize*int64(entrySize))
		err = cmp.Or(err, readErr)
		return err != nil || isEntryAbove(parseIndexEntry(b[:], entrySize), target, byValue)
	})
	if err != nil {
		return nil, err
	}
	p := &indexPiece{base: low * pieceSize}
	if p.entries, err = readIndexEntries(f, entrySize, p.base, min(count, p.base+pieceSize+1)); err != nil {
		return nil, err
	}
	if complete && p.base+len(p.entries) == count {
		p.entries = append(p.entries, Entry{Key: math.MaxInt64, Value: math.MaxUint32})
	}
	return p, nil
}

// LastEntry reads the newest entry of a file. A file that is missing, or whose end is unreadable, has no entries.
func LastEntry(fsys vfs.FS, path string, entrySize int) (e Entry, count int, err error) {
	f, err := fsys.OpenFile(path, os.O_RDONLY, 0)
	if errors.Is(err, os.ErrNotExist) {
		return Entry{}, 0, nil
	}
	if err != nil {
		return Entry{}, 0, err
	}
	defer f.Close() //nolint:errcheck // read only
	var entries []Entry
	if count, err = indexFileCount(f, entrySize); err == nil && count > 0 {
		entries, err = readIndexEntries(f, entrySize, count-1, count)
	}
	if len(entries) > 0 {
		return entries[0], count, nil
	}
	if vfs.IsUnreadable(err) {
		err = nil
	}
	return Entry{}, 0, err
}

// ValidPrefix reads an index file that a crash may have damaged, and returns its entries up to the first implausible one. Keys
// must ascend strictly, values must not descend (in an offset index they must ascend strictly), and fits must accept the entry.
// So it also stops at the zeros with which Apache Kafka pads its index files. hasMore reports that it has stopped at an entry
// that is not such padding. A file that is missing or unreadable has no entries.
func ValidPrefix(fsys vfs.FS, path string, entrySize int, fits func(Entry) bool) (entries []Entry, hasMore bool, err error) {
	b, err := vfs.ReadFile(fsys, path, 1<<30)
	if errors.Is(err, os.ErrNotExist) || vfs.IsUnreadable(err) {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, err
	}
	for ; len(b) >= entrySize; b = b[entrySize:] {
		e := parseIndexEntry(b, entrySize)
		if n := len(entries); n > 0 {
			last := entries[n-1]
			if e.Key <= last.Key || e.Value < last.Value || (entrySize == OffsetEntrySize && e.Value == last.Value) {
				break
			}
		}
		if !fits(e) {
			break
		}
		entries = append(entries, e)
	}
	hasMore = len(b) >= entrySize && parseIndexEntry(b, entrySize) != Entry{}
	return slices.Clip(entries), hasMore, nil
}
