package backup

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"strconv"
	"strings"
)

// pseudonymizer makes replacements that reveal nothing about the originals. Equal values get equal replacements, so related
// records stay related.
type pseudonymizer struct {
	key [32]byte // random HMAC key from which the replacements are derived
}

// replaceScalar returns a replacement of the same JSON type for a string, a number or a boolean.
func (m *pseudonymizer) replaceScalar(v any) any {
	switch v := v.(type) {
	case string:
		return m.replaceWord([]byte(v))
	case json.Number:
		return json.Number(strconv.FormatInt(m.replaceNumber(v.String()), 10))
	}
	return false
}

// replaceNumber returns the replacement of a number. Distinct integers must stay distinct, because compaction keeps only one record
// per key. A 32-bit integer maps to another 32-bit integer with the same sign; a larger integer maps to a 53-bit one.
func (m *pseudonymizer) replaceNumber(text string) int64 {
	n, err := strconv.ParseInt(text, 10, 32)
	switch {
	case strings.ContainsAny(text, ".eE"):
		return int64(binary.BigEndian.Uint32(m.digest([]byte(text))) % 1_000_000)
	case err != nil:
		return 1<<52 | int64(binary.BigEndian.Uint64(m.digest([]byte(text)))>>12)
	case n < 0:
		return ^int64(m.permute(uint32(^n)))
	}
	return int64(m.permute(uint32(n)))
}

// permute is a permutation of the 31-bit numbers. It applies a 32-bit Feistel network repeatedly until the result fits in 31
// bits.
func (m *pseudonymizer) permute(n uint32) uint32 {
	for {
		for round := range byte(4) {
			n = n<<16 | (n>>16 ^ uint32(binary.BigEndian.Uint16(m.digest([]byte{round, byte(n >> 8), byte(n)}))))
		}
		if n < 1<<31 {
			return n
		}
	}
}

func (m *pseudonymizer) replaceWord(b []byte) string {
	return "masked-" + hex.EncodeToString(m.digest(b)[:8])
}

func (m *pseudonymizer) digest(b []byte) []byte {
	h := hmac.New(sha256.New, m.key[:])
	h.Write(b)
	return h.Sum(nil)
}
