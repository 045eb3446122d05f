// Package textfile reads the text files that users name. Windows tools often save such a file as UTF-16, or put a byte order mark in
// front of UTF-8. The mark selects the encoding, and nothing else is detected. Any goroutine may call the functions.
package textfile

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// The limits of files that are read whole. They are far above real files, and stop one that was named by mistake before it fills the memory.
const (
	MaxBytes     = 16 << 20  // settings, schemas, certificates and passwords
	MaxListBytes = 512 << 20 // files that grow with a cluster, such as a plan with a line for each partition
)

// Unmarked says how a format is read if its file has no byte order mark.
type Unmarked int8

// The ways to read a file without a mark.
const (
	AsIs   Unmarked = iota // the bytes stay as they are, also if they are not UTF-8
	Latin1                 // ISO-8859-1, as Java reads properties
)

func (u Unmarked) newDecoder() transform.Transformer {
	if u == Latin1 {
		return unicode.BOMOverride(charmap.ISO8859_1.NewDecoder())
	}
	return unicode.BOMOverride(encoding.Nop.NewDecoder())
}

// Decode returns the content of a file as UTF-8, without its byte order mark. A file without a mark is read as unmarked says.
func Decode(data []byte, unmarked Unmarked) ([]byte, error) {
	text, _, err := transform.Bytes(unmarked.newDecoder(), data)
	return text, err
}

// Read returns the content of a file as [Decode] does. The file may be a pipe. It must not have more than maxBytes.
func Read(path string, maxBytes int64, unmarked Unmarked) ([]byte, error) {
	data, err := ReadBytes(path, maxBytes)
	if err != nil {
		return nil, err
	}
	return Decode(data, unmarked)
}

// ReadArgument is [Read] for an argument of a command, where - stands for standard input.
func ReadArgument(path string, stdin io.Reader, maxBytes int64) ([]byte, error) {
	if path != "-" {
		return Read(path, maxBytes, AsIs)
	}
	data, err := readAll(stdin, "the input", maxBytes)
	if err != nil {
		return nil, err
	}
	return Decode(data, AsIs)
}

// ReadBytes is [Read] without the decoding, for a caller that calls [Decode] later or needs the exact bytes.
func ReadBytes(path string, maxBytes int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // read only
	return ReadOpened(f, maxBytes)
}

// ReadOpened is [ReadBytes] for a file that the caller has opened.
func ReadOpened(f *os.File, maxBytes int64) ([]byte, error) {
	if info, err := f.Stat(); err == nil && info.Mode().IsRegular() && info.Size() > maxBytes {
		return nil, tooLarge(f.Name(), maxBytes)
	}
	return readAll(f, f.Name(), maxBytes)
}

func readAll(r io.Reader, name string, maxBytes int64) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(r, maxBytes+1))
	if err == nil && int64(len(data)) > maxBytes {
		return nil, tooLarge(name, maxBytes)
	}
	return data, err
}

func tooLarge(name string, maxBytes int64) error {
	return fmt.Errorf("%s has more than %d bytes", name, maxBytes)
}

// NewReader returns a stream of any length, as [Decode] does with AsIs.
func NewReader(r io.Reader) io.Reader { return &streamReader{source: bufio.NewReaderSize(r, 16<<10)} }

type streamReader struct {
	source *bufio.Reader
	text   io.Reader // nil before the first read
}

// Read implements [io.Reader]. If the decoder leaves the head of the stream as it is, there is no mark, and the stream goes past the
// decoder. Otherwise each byte would be copied twice more, 4 KiB at a time.
func (r *streamReader) Read(p []byte) (int, error) {
	if r.text == nil {
		head, err := peekHead(r.source)
		r.text = r.source
		if errors.Is(err, io.EOF) { // a terminal reports its end only once
			r.text = bytes.NewReader(head)
		} else if err != nil {
			return 0, err
		}
		if decoded, err := Decode(head, AsIs); err != nil || !bytes.Equal(decoded, head) {
			r.text = transform.NewReader(r.text, AsIs.newDecoder())
		}
	}
	return r.text.Read(p)
}

// peekHead returns enough bytes for any mark, or a shorter first line. If a program writes "1\n" to a pipe and then waits for the effect, to
// wait for a third byte would block both for ever.
func peekHead(r *bufio.Reader) (head []byte, err error) {
	for err == nil && len(head) < len("\ufeff") && !bytes.HasSuffix(head, []byte("\n")) {
		head, err = r.Peek(len(head) + 1)
	}
	return head, err
}
