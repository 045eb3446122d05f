package recordjson

import (
	"encoding/json"
	"testing"
)

// Whatever bytes a record has, it is rejected or becomes JSON.
func FuzzAppend(f *testing.F) {
	f.Add(uint8(Groups), int16(1), true, int16(0), []byte("\x00\x01g\x00\x01t\x00\x00\x00\x00"))
	f.Add(uint8(Transactions), int16(0), false, int16(1), make([]byte, 40))
	f.Add(uint8(Metadata), int16(3), false, int16(2), make([]byte, 60))
	f.Fuzz(func(t *testing.T, family uint8, kind int16, key bool, version int16, b []byte) {
		out, err := Append(nil, Family(family%6), kind, key, version, b)
		if err == nil && !json.Valid(out) {
			t.Errorf("%x became %s", b, out)
		}
	})
}
