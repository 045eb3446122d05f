// Package textfile reads the text files that users name. Windows tools often save such a file as UTF-16, or put a byte order mark in
// front of UTF-8. The mark selects the encoding, and nothing else is detected. Any goroutine may call the functions.
package textfile

import (
	"fmt"
	"io"
	"os"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Unmarked says how a format is read if its file has no byte order mark.
type Unmarked int8

// The ways to read a file without a mark.
const (
	AsIs   Unmarked = iota // the bytes stay as they are, also if they are not UTF-8
	Latin1                 // ISO-8859-1, as Java reads properties
)

// Decode returns the content of a file as UTF-8, without its byte order mark. A file without a mark is read as unmarked says.
func Decode(data []byte, unmarked Unmarked) ([]byte, error) {
	fallback := encoding.Nop
	if unmarked == Latin1 {
		fallback = charmap.ISO8859_1
	}
	text, _, err := transform.Bytes(unicode.BOMOverride(fallback.NewDecoder()), data)
	return text, err
}

// Read returns the content of a file as [Decode] does. The file may be a pipe. It must not have more than maxBytes.
func Read(path string, maxBytes int64, unmarked Unmarked) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // read only
	data, err := io.ReadAll(io.LimitReader(f, maxBytes+1))
	if err != nil {
		return nil, err
	}
	if int64(len(data)) > maxBytes {
		return nil, fmt.Errorf("%s has more than %d bytes", path, maxBytes)
	}
	return Decode(data, unmarked)
}
