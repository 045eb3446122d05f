package audit

import (
	"bytes"
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/platform"
)

// File is a sink that appends to a file, each line in one write. If the file is moved away, as by logrotate, File
// creates a new one with the same name.
type File struct {
	// Constant once the file is open.
	path        string
	node        int32
	keys        *chainKeys // nil if the lines form no chain
	rotateBytes int64      // the size that the file does not exceed, unless it has only one line; 0: no rotation
	infix       string     // in the names of rotated files
	onRotated   func()     // called with mu held

	mu      sync.Mutex
	f       *os.File
	size    int64
	head    Head      // of the entries that have been written whole
	checked time.Time // when f was last found to be the file at path
	torn    bool      // the last line has no line end, because the disk was full or the machine lost power
	buf     []byte
	closed  bool

	synced Head // the last result of sync; only its caller uses it
}

// open opens or creates the file, readable for its owner alone. A file that can take no more lines is kept as a rotated one.
func (s *File) open() error {
	if hasUnreadableEnd(s.path) {
		if err := renameToRotated(s.path, cmp.Or(s.infix, plainInfix)); err != nil {
			return err
		}
	}
	f, err := os.OpenFile(s.path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if err != nil {
		_ = f.Close()
		return err
	}
	s.f, s.size, s.torn = f, info.Size(), lacksFinalNewline(s.path)
	return nil
}

// lacksFinalNewline reports whether the last line of a file has no line end. It reports false if the file cannot be read.
func lacksFinalNewline(path string) bool {
	last, err := lastByte(path)
	return err == nil && last != '\n'
}

// rotateCheck is how often File checks whether its file was moved away. Until the next check, lines still go to the moved
// file.
const rotateCheck = time.Second

// Write implements Sink.
func (s *File) Write(line []byte, done func(error)) { done(s.append(line)) }

func (s *File) append(line []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return os.ErrClosed
	}
	head := s.head
	if s.keys == nil {
		s.buf = append(s.buf[:0], line...)
	} else {
		s.buf, head = s.keys.appendEntry(s.buf[:0], line, head)
	}
	s.buf = append(s.buf, '\n')
	err := s.writeLineLocked()
	if err != nil && s.f != nil && hasUnreadableEnd(s.path) {
		_ = s.closeFileLocked() // the next open replaces the file
		err = s.writeLineLocked()
	}
	if err == nil {
		s.head = head
	}
	return err
}

func (s *File) writeLineLocked() error {
	if err := s.prepareLocked(int64(len(s.buf))); err != nil {
		return err
	}
	return s.writeLocked(s.buf)
}

func (s *File) writeLocked(b []byte) error {
	n, err := s.f.Write(b)
	if n > 0 {
		s.size, s.torn = s.size+int64(n), b[n-1] != '\n'
	}
	return err
}

// prepareLocked makes s.f a file that ends with a whole line and has room for size bytes.
func (s *File) prepareLocked(size int64) error {
	if now := time.Now(); s.f != nil && now.Sub(s.checked) >= rotateCheck {
		s.checked = now
		at, err := os.Stat(s.path)
		have, err2 := s.f.Stat()
		if err != nil || err2 != nil || !os.SameFile(at, have) {
			if err := s.closeFileLocked(); err != nil {
				return err
			}
		}
	}
	if s.f == nil {
		if err := s.open(); err != nil {
			return err
		}
	}
	if s.torn {
		if err := s.endTornLineLocked(); err != nil {
			return err
		}
	}
	if s.rotateBytes == 0 || s.size == 0 || s.size+size <= s.rotateBytes {
		return nil
	}
	if err := s.closeFileLocked(); err != nil {
		return err
	}
	var note []byte
	if s.keys == nil {
		note = rotationNote(s.path, s.size, s.node)
	}
	if err := renameToRotated(s.path, s.infix); err != nil {
		return err
	}
	s.onRotated()
	if err := s.open(); err != nil || note == nil {
		return err
	}
	return s.writeLocked(note)
}

// endTornLineLocked gives a torn line its line end. In a chain it removes the line, which would count as added.
func (s *File) endTornLineLocked() error {
	if s.keys == nil {
		return s.writeLocked([]byte("\n"))
	}
	f, err := os.OpenFile(s.path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // it only truncates; writes and syncs go through s.f
	info, err := f.Stat()
	if err != nil {
		return err
	}
	end, block := info.Size(), make([]byte, 4<<10)
	for newline := -1; newline < 0 && end > 0; {
		from := max(0, end-int64(len(block)))
		if _, err := f.ReadAt(block[:end-from], from); err != nil {
			return err
		}
		newline = bytes.LastIndexByte(block[:end-from], '\n')
		end = from + int64(newline+1)
	}
	if err := f.Truncate(end); err != nil {
		return err
	}
	s.size, s.torn = end, false
	return nil
}

// sync returns a head whose entries are on the disk. Writes do not wait for it.
func (s *File) sync() (Head, error) {
	s.mu.Lock()
	f, head := s.f, s.head
	s.mu.Unlock()
	if head == s.synced {
		return head, nil
	}
	if f != nil {
		if err := f.Sync(); err != nil && !errors.Is(err, os.ErrClosed) { // closeFileLocked has synced it
			return Head{}, err
		}
	}
	// If the directory has been removed, the head is the only evidence of its entries.
	if err := platform.SyncDir(filepath.Dir(s.path)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return Head{}, err
	}
	s.synced = head
	return head, nil
}

func (s *File) closeFileLocked() (err error) {
	if s.keys != nil {
		err = s.f.Sync()
	}
	err = errors.Join(err, s.f.Close())
	s.f = nil
	return err
}

// Close closes the file.
func (s *File) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	if s.f == nil {
		return nil
	}
	return s.closeFileLocked()
}
