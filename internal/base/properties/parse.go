// Package properties reads and writes the format of java.util.Properties. Any goroutine may call its functions.
package properties

import (
	"errors"
	"fmt"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/barnabas-broker/barnabas/internal/base/textfile"
)

// Entry is one key of a properties file, with its value.
type Entry struct {
	Name, Value string
	Line        int // 1-based line on which the entry begins
}

// Read is [Parse] for the file at a path. An error names the file.
func Read(path string) ([]Entry, error) {
	text, err := textfile.Read(path, textfile.MaxBytes, textfile.Latin1)
	if err != nil {
		return nil, err
	}
	entries, err := ParseText(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return entries, nil
}

// Parse is [ParseText] for the bytes of a file. Without a byte order mark they are ISO-8859-1, as Kafka reads server.properties.
func Parse(data []byte) ([]Entry, error) {
	text, err := textfile.Decode(data, textfile.Latin1)
	if err != nil {
		return nil, err
	}
	return ParseText(text)
}

// ParseText reads properties in UTF-8. The entries are in file order, including duplicates, of which the last one wins. The only
// possible error is a malformed \u escape.
func ParseText(data []byte) ([]Entry, error) {
	var props []Entry
	lines := lineReader{data: data, line: 1}
	for {
		text, at, ok := lines.next()
		if !ok {
			return props, nil
		}
		p, err := parseEntry(text)
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", at, err)
		}
		p.Line = at
		props = append(props, p)
	}
}

// lineReader joins continued lines, and skips blank lines and comments.
type lineReader struct {
	data []byte
	pos  int
	line int // line number at pos
}

// next returns the next logical line without its leading blanks, and the number of its first line in the file. Escapes
// are left as they are.
func (r *lineReader) next() (text []byte, at int, ok bool) {
	for r.pos < len(r.data) {
		at = r.line
		first, continued := r.physicalLine()
		if len(first) == 0 && !continued {
			continue
		}
		if len(first) > 0 && (first[0] == '#' || first[0] == '!') {
			continue // a comment never continues
		}
		text = append([]byte(nil), first...)
		for continued && r.pos < len(r.data) {
			var more []byte
			more, continued = r.physicalLine()
			if len(more) > 0 && (more[0] == '#' || more[0] == '!') && len(text) == 0 {
				// The text before the comment character is empty, so Java treats this line as a comment.
				more, continued = nil, false
			}
			text = append(text, more...)
		}
		if len(text) == 0 && !continued {
			continue
		}
		return text, at, true // a lone backslash at the very end is an empty entry
	}
	return nil, 0, false
}

// physicalLine returns one physical line of the file, without leading blanks. If the line ends with a backslash, the backslash is
// removed and continued is true: the next line belongs to this one.
func (r *lineReader) physicalLine() (line []byte, continued bool) {
	start := r.pos
	for r.pos < len(r.data) && r.data[r.pos] != '\n' && r.data[r.pos] != '\r' {
		r.pos++
	}
	line = r.data[start:r.pos]
	if r.pos < len(r.data) {
		if r.data[r.pos] == '\r' && r.pos+1 < len(r.data) && r.data[r.pos+1] == '\n' {
			r.pos++
		}
		r.pos++
		r.line++
	}
	for len(line) > 0 && isBlank(line[0]) {
		line = line[1:]
	}
	slashes := 0
	for slashes < len(line) && line[len(line)-1-slashes] == '\\' {
		slashes++
	}
	if slashes%2 == 1 {
		return line[:len(line)-1], true
	}
	return line, false
}

func isBlank(c byte) bool { return c == ' ' || c == '\t' || c == '\f' }

func parseEntry(text []byte) (Entry, error) {
	end := 0
	for end < len(text) && text[end] != '=' && text[end] != ':' && !isBlank(text[end]) {
		if text[end] == '\\' {
			end++
		}
		end++
	}
	end = min(end, len(text))
	value := end
	for value < len(text) && isBlank(text[value]) {
		value++
	}
	if value < len(text) && (text[value] == '=' || text[value] == ':') {
		value++
		for value < len(text) && isBlank(text[value]) {
			value++
		}
	}
	name, err := unescape(text[:end])
	if err != nil {
		return Entry{}, err
	}
	v, err := unescape(text[value:])
	return Entry{Name: name, Value: v}, err
}

func unescape(text []byte) (string, error) {
	units := make([]uint16, 0, len(text))
	for i := 0; i < len(text); {
		if text[i] != '\\' || i+1 == len(text) {
			r, n := utf8.DecodeRune(text[i:])
			units = utf16.AppendRune(units, r)
			i += n
			continue
		}
		i++
		switch text[i] {
		case 't':
			units = append(units, '\t')
		case 'n':
			units = append(units, '\n')
		case 'r':
			units = append(units, '\r')
		case 'f':
			units = append(units, '\f')
		case 'u':
			u, ok := parseFourHexDigits(text[i+1:])
			if !ok {
				// Do not quote the text: it may be a password.
				return "", errors.New(`malformed \uxxxx escape: write a backslash as two`)
			}
			units = append(units, u)
			i += 4
		default:
			r, n := utf8.DecodeRune(text[i:])
			units = utf16.AppendRune(units, r)
			i += n
			continue
		}
		i++
	}
	return string(utf16.Decode(units)), nil
}

func parseFourHexDigits(b []byte) (uint16, bool) {
	if len(b) < 4 {
		return 0, false
	}
	var u uint16
	for _, c := range b[:4] {
		switch {
		case c >= '0' && c <= '9':
			u = u<<4 | uint16(c-'0')
		case c >= 'a' && c <= 'f':
			u = u<<4 | uint16(c-'a'+10)
		case c >= 'A' && c <= 'F':
			u = u<<4 | uint16(c-'A'+10)
		default:
			return 0, false
		}
	}
	return u, true
}
