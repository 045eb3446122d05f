package vfs

import (
	"errors"
	"io"
)

// PageSize is the smallest unit in which the page cache reads a file. One fault can make many pages unreadable.
const PageSize = 4096

// ReadAround is f.ReadAt, except that unreadable pages read as zeros. It also returns how many of them it has met.
func ReadAround(f io.ReaderAt, b []byte, pos int64) (n, unreadablePages int, err error) {
	if n, err = f.ReadAt(b, pos); !IsUnreadable(err) {
		return n, 0, err
	}
	for n < len(b) {
		at := pos + int64(n)
		part := b[n:min(len(b), n+int(PageSize-at%PageSize))]
		read, err := f.ReadAt(part, at)
		if IsUnreadable(err) {
			clear(part)
			read, err = len(part), nil
			unreadablePages++
		}
		n += read
		if read < len(part) {
			return n, unreadablePages, err
		}
	}
	return n, unreadablePages, nil
}

// ZerosForUnreadable reads a file with [ReadAround]. It is for a reader that verifies the bytes, or only keeps them.
type ZerosForUnreadable struct{ File io.ReaderAt }

// ReadAt implements [io.ReaderAt].
func (z ZerosForUnreadable) ReadAt(b []byte, pos int64) (int, error) {
	n, _, err := ReadAround(z.File, b, pos)
	return n, err
}

// CheckReadable returns an error if the byte at pos is unreadable, and otherwise nil.
func CheckReadable(f io.ReaderAt, pos int64) error {
	if _, err := f.ReadAt(make([]byte, 1), pos); IsUnreadable(err) {
		return err
	}
	return nil
}

// WriteOver is f.WriteAt for a file that may have unreadable pages, and that is open for reading too.
//
// Before the kernel changes a part of a page, it reads that page. If the read fails, so does the write, although the disk would take it.
// WriteOver then replaces the rest of such a page with zeros, and writes again. A later reader finds these zeros by their checksum.
func WriteOver(f File, b []byte, pos int64) error {
	_, err := f.WriteAt(b, pos)
	if err == nil || !IsDiskError(err) {
		return err
	}
	hasCleared := false
	for _, edge := range []int64{pos, pos + int64(len(b)) - 1} {
		page := edge - edge%PageSize
		if CheckReadable(f, page) == nil {
			continue
		}
		if err := clearPage(f, page); err != nil {
			return err
		}
		hasCleared = true
	}
	if hasCleared {
		_, err = f.WriteAt(b, pos)
	}
	return err
}

// clearPage overwrites a whole page with zeros, which the kernel does without a read. The file keeps its size.
func clearPage(f File, page int64) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	_, err = f.WriteAt(make([]byte, PageSize), page)
	if info.Size() < page+PageSize {
		err = errors.Join(err, f.Truncate(info.Size()))
	}
	return err
}
