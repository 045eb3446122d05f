package records

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"unicode/utf8"
)

// lineScanner reads the tokens of one line of JSON.
//
// The value of a record is often JSON itself, with an escaped quote every few bytes. Package jsontext passes over such a string twice, a
// byte at a time, which took most of the time of a restore. So the scanner reads what consume and backup write: punctuation, null, digits
// and ordinary strings. Any other value goes to the library, and so does any value with a mistake.
type lineScanner struct {
	line  []byte
	pos   int
	spare []byte // memory for the next strings with escapes

	decoder jsontext.Decoder
	input   bytes.Buffer
}

var errLineEnds = errors.New("the line ends within its JSON object")

// peek skips white space, and returns the byte after it, or 0 at the end of the line.
func (s *lineScanner) peek() byte {
	for ; s.pos < len(s.line); s.pos++ {
		if c := s.line[s.pos]; c > ' ' || (c != ' ' && c != '\t' && c != '\r' && c != '\n') {
			return c
		}
	}
	return 0
}

// accept skips the next token if it is the given punctuation.
func (s *lineScanner) accept(c byte) bool {
	if s.peek() != c {
		return false
	}
	s.pos++
	return true
}

// unexpected returns the error for the token that peek has seen.
func (s *lineScanner) unexpected(want string) error {
	if s.pos == len(s.line) {
		return errLineEnds
	}
	return fmt.Errorf("invalid character %q in place of %s", s.line[s.pos:s.pos+1], want)
}

// readValue returns the next JSON value as a part of the line. Its strings need not be UTF-8, and its objects may have a name twice.
func (s *lineScanner) readValue() ([]byte, error) {
	s.peek()
	rest := s.line[s.pos:]
	size := plainValueSize(rest)
	if size == 0 {
		s.input = *bytes.NewBuffer(rest)
		s.decoder.Reset(&s.input, jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
		value, err := s.decoder.ReadValue()
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return nil, errLineEnds
		} else if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
			return nil, syntax.Err
		} else if err != nil {
			return nil, err
		}
		size = len(value)
	}
	s.pos += size
	return rest[:size:size], nil
}

// plainValueSize returns the size of the null or the natural number with which text begins, or else 0.
func plainValueSize(text []byte) (size int) {
	if bytes.HasPrefix(text, []byte("null")) {
		return len("null")
	}
	for size < len(text) && '0' <= text[size] && text[size] <= '9' {
		size++
	}
	isWhole := size < len(text) && (text[size] == ',' || text[size] == '}')
	if !isWhole || (size > 1 && text[0] == '0') {
		return 0
	}
	return size
}

// readString returns the content of the string whose quote peek has seen. It is never nil, and may be a part of the line.
func (s *lineScanner) readString() ([]byte, error) {
	if text, ok := s.readPlainString(); ok {
		return text, nil
	}
	quoted, err := s.readValue()
	if err != nil {
		return nil, err
	}
	text, err := jsontext.AppendUnquote(make([]byte, 0, len(quoted)), quoted)
	if err != nil {
		return nil, errors.New("it is not UTF-8; other bytes need the encoding base64")
	}
	return text, nil
}

// readPlainString reads a valid string whose escapes all stand for ASCII. Otherwise it returns false, and stays before the string.
func (s *lineScanner) readPlainString() (text []byte, ok bool) {
	rest := s.line[s.pos+1:]
	var pos int     // in rest
	var seen uint64 // the bits of all words, to tell whether a byte is above ASCII
	for count := 8; count == 8; pos += count {
		word := wordAt(rest, pos)
		seen, count = seen|word, plainBytes(word)
	}
	text = rest[:pos:pos]
	if pos < len(rest) && rest[pos] == '\\' {
		if len(s.spare) < len(rest)+8 {
			s.spare = make([]byte, max(len(rest)+8, 32<<10))
		}
		out := s.spare
		end := copy(out, text)
		for pos+1 < len(rest) && rest[pos] == '\\' {
			if c := unescapes[rest[pos+1]]; c != 0 {
				out[end], pos = c, pos+len(`\n`)
			} else if unescapeASCII(out[end:], rest[pos:]) {
				pos += len(`\u003c`)
			} else {
				return nil, false
			}
			end++
			for count := 8; count == 8; pos, end = pos+count, end+count {
				word := wordAt(rest, pos)
				binary.LittleEndian.PutUint64(out[end:], word) // what follows overwrites the bytes that are not plain
				seen, count = seen|word, plainBytes(word)
			}
		}
		text, s.spare = out[:end:end], out[end:]
	}
	if pos == len(rest) || rest[pos] != '"' || (seen&highBits != 0 && !utf8.Valid(text)) {
		return nil, false
	}
	s.pos += pos + len(`""`)
	return text, true
}

// unescapes has the byte for each letter that may follow a backslash, except for u.
var unescapes = [256]byte{'"': '"', '\\': '\\', '/': '/', 'b': '\b', 'f': '\f', 'n': '\n', 'r': '\r', 't': '\t'}

// unescapeASCII sets out[0] if text begins with an escape such as \u003c, which package json writes for the characters of HTML.
func unescapeASCII(out, text []byte) bool {
	digits, ok := bytes.CutPrefix(text, []byte(`\u00`))
	if !ok || len(digits) < 2 {
		return false
	}
	_, err := hex.Decode(out, digits[:2])
	return err == nil && out[0] < utf8.RuneSelf
}

// The lowest and the highest bit of each byte of a word.
const lowBits, highBits = 0x0101010101010101, 0x8080808080808080

// wordAt returns eight bytes, with the first as the lowest. Those behind the end of the text are zero.
func wordAt(text []byte, pos int) uint64 {
	if len(text)-pos >= 8 {
		return binary.LittleEndian.Uint64(text[pos:])
	}
	var last [8]byte
	copy(last[:], text[pos:])
	return binary.LittleEndian.Uint64(last[:])
}

// plainBytes returns how many bytes of a word come before the first quote, backslash or control character. A subtraction sets the high
// bit of such a byte. Its borrow can set that of a later byte too, but never that of an earlier one.
func plainBytes(word uint64) int {
	quotes, backslashes, controls := (word^'"'*lowBits)-lowBits, (word^'\\'*lowBits)-lowBits, word-' '*lowBits
	return bits.TrailingZeros64((quotes|backslashes|controls)&^word&highBits) / 8
}
