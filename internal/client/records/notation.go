package records

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// The outputs and the search share these rules for data without a schema, so that a search finds what an output shows.

// IsText reports whether data is UTF-8 without a byte below the space, except for tabs and line ends.
func IsText(data []byte) bool {
	for pos := 0; pos < len(data); pos += 8 {
		if word := wordAt(data, pos); (word-' '*lowBits)&^word&highBits == 0 { // no control character; see plainBytes
			continue
		}
		for _, c := range data[pos:min(pos+8, len(data))] {
			if c < ' ' && c != '\n' && c != '\r' && c != '\t' {
				return false
			}
		}
	}
	return utf8.Valid(data)
}

// Integer reads data as Kafka's ShortSerializer, IntegerSerializer and LongSerializer write it. Only the size is checked.
func Integer(data []byte) (n int64, ok bool) {
	switch len(data) {
	case 2:
		return int64(int16(binary.BigEndian.Uint16(data))), true
	case 4:
		return int64(int32(binary.BigEndian.Uint32(data))), true
	case 8:
		return int64(binary.BigEndian.Uint64(data)), true
	}
	return 0, false
}

// IsNotation reports whether a text stands for all of some binary data: as an [Integer], in hex, or in base64.
func IsNotation(text, data []byte) bool {
	var buffer [64]byte
	if n, ok := Integer(data); ok && isDecimal(text) {
		// The bytes of an integer can be a text by chance. But a search for 12594 must not find the key "12".
		return bytes.Equal(text, strconv.AppendInt(buffer[:0], n, 10)) && (!IsText(data) || (len(data) > 2 && !isDecimal(data)))
	}
	digits := bytes.TrimPrefix(text, []byte("0x"))
	isHex := len(digits) == 2*len(data) && bytes.EqualFold(digits, hex.AppendEncode(buffer[:0], data))
	isBase64 := len(text) == base64.StdEncoding.EncodedLen(len(data)) && bytes.Equal(text, base64.StdEncoding.AppendEncode(buffer[:0], data))
	return (isHex || isBase64) && !IsText(data)
}

// isDecimal reports whether a text is an integer without leading zeros.
func isDecimal(text []byte) bool {
	text = bytes.TrimPrefix(text, []byte("-"))
	for _, c := range text {
		if c < '0' || c > '9' {
			return false
		}
	}
	return len(text) == 1 || (len(text) > 1 && text[0] != '0')
}

// HasEscapes reports whether data begins like JSON and has a backslash.
func HasEscapes(data []byte) bool {
	return bytes.IndexByte(data, '\\') >= 0 && strings.IndexByte(`{["`, bytes.TrimSpace(data)[0]) >= 0
}

// AppendUnescaped appends any piece of JSON, with the characters from lowest on in place of their escapes. dst may be text[:0].
func AppendUnescaped(dst, text []byte, lowest rune) []byte {
	for {
		at := bytes.IndexByte(text, '\\')
		if at < 0 || at == len(text)-1 {
			return append(dst, text...)
		}
		r, size := readEscape(text[at:])
		if r < lowest {
			dst = append(dst, text[:at+size]...)
		} else {
			dst = utf8.AppendRune(append(dst, text[:at]...), r)
		}
		text = text[at+size:]
	}
}

// readEscape returns -1 if the backslash at the start of a text begins no escape.
func readEscape(text []byte) (r rune, size int) {
	if i := strings.IndexByte(`"\/bfnrt`, text[1]); i >= 0 {
		return rune("\"\\/\b\f\n\r\t"[i]), 2
	}
	r = readCodeUnit(text)
	if r < 0 {
		return -1, 1
	}
	if !utf16.IsSurrogate(r) {
		return r, 6
	}
	if r = utf16.DecodeRune(r, readCodeUnit(text[6:])); r == utf8.RuneError {
		return -1, 1
	}
	return r, 12
}

// readCodeUnit reads \uXXXX, or returns -1.
func readCodeUnit(text []byte) rune {
	if len(text) < 6 || string(text[:2]) != `\u` {
		return -1
	}
	var code [2]byte
	if _, err := hex.Decode(code[:], text[2:6]); err != nil {
		return -1
	}
	return rune(binary.BigEndian.Uint16(code[:]))
}
