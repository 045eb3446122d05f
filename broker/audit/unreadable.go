package audit

import (
	"io"
	"os"

	"github.com/barnabas-broker/barnabas/log"
)

// pageBytes is the unit in which reads of a file fail.
const pageBytes = 4096

// salvaged reads an audit file with damaged lines in the place of each page that the disk cannot deliver. So a search reports a hole
// there, a verification reports the break, and both go on with the later entries.
type salvaged struct{ file io.ReaderAt }

// ReadAt implements [io.ReaderAt].
func (s salvaged) ReadAt(p []byte, pos int64) (n int, err error) {
	n, err = s.file.ReadAt(p, pos)
	if !log.IsUnreadable(err) {
		return n, err
	}
	for n < len(p) {
		at := pos + int64(n)
		part := p[n:min(len(p), n+int(pageBytes-at%pageBytes))]
		read, err := s.file.ReadAt(part, at)
		if log.IsUnreadable(err) {
			read, err = len(part), nil
			for i := range part {
				part[i] = unreadableByte((at + int64(i)) % pageBytes)
			}
		}
		n += read
		if err != nil {
			return n, err
		}
	}
	return n, nil
}

// unreadableByte returns what stands at a position of an unreadable page. The page has two line ends. Without them, the beginning of the
// entry before the page and the end of the entry behind it would look like one entry.
func unreadableByte(pos int64) byte {
	if pos == 1 || pos == pageBytes-1 {
		return '\n'
	}
	return '?'
}

// hasUnreadableEnd reports whether the last page of a file cannot be read. An append reads that page first, and so would fail for ever.
func hasUnreadableEnd(path string) bool {
	_, err := lastByte(path)
	return log.IsUnreadable(err)
}

// lastByte returns io.EOF for a file that is empty, or is no regular file.
func lastByte(path string) (byte, error) {
	info, err := os.Stat(path)
	if err != nil {
		return 0, err
	}
	if !info.Mode().IsRegular() || info.Size() == 0 {
		return 0, io.EOF
	}
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close() //nolint:errcheck // read only
	var last [1]byte
	_, err = f.ReadAt(last[:], info.Size()-1)
	return last[0], err
}
