package replay

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
	"github.com/barnabas-broker/barnabas/internal/schema/serde"
)

// Converter turns a key or a value into JSON and back. It is a [serde.Codec] or a [serde.ProtoFile].
type Converter interface {
	Decode(part serde.Part, maxBytes int) (json.RawMessage, error)
	Replace(part serde.Part, text []byte) ([]byte, error)
	HidesFields(part serde.Part) bool
	BinaryFields(part serde.Part, each func([]byte)) error
}

// Edit returns the bytes for JSON that a person may have edited. If it still says what the part says, these are the part's
// own bytes: a value has many encodings, and a key with another one would be another key.
func Edit(c Converter, part serde.Part, text []byte) ([]byte, error) {
	if Matches(c, part, text) {
		return part.Data, nil
	}
	if c.HidesFields(part) {
		return nil, errors.New("the data has fields that the schema lacks, and an edit would drop them")
	}
	return c.Replace(part, text)
}

// Matches reports whether the converter decodes the bytes of a part to the given JSON, apart from its notation.
func Matches(c Converter, part serde.Part, text []byte) bool {
	decoded, err := c.Decode(part, serde.MaxBytes)
	if err != nil {
		return false
	}
	if bytes.Equal(decoded, text) {
		return true
	}
	ofBytes, err1 := document.ParseData(decoded)
	ofText, err2 := document.ParseData(text)
	return err1 == nil && err2 == nil && isSame(&ofBytes, &ofText)
}

// ChangesBinaryField reports whether edited JSON has other bytes in the place of a binary field of a part. A replacement of
// text can match there by chance. An edit that only adds, moves or removes such fields does not count.
func ChangesBinaryField(c Converter, part serde.Part, text []byte) bool {
	gained := map[string]int{}
	err := c.BinaryFields(part, func(field []byte) { gained[string(field)]-- })
	if err != nil || len(gained) == 0 {
		return false
	}
	if part.Data, err = Edit(c, part, text); err != nil {
		return false
	}
	err = c.BinaryFields(part, func(field []byte) { gained[string(field)]++ })
	counts := slices.Collect(maps.Values(gained))
	return err == nil && slices.Min(counts) < 0 && slices.Max(counts) > 0
}

// isSame ignores what tools such as jq change: the order of fields, and the notation of numbers.
func isSame(a, b *document.Value) bool {
	if a.Kind != b.Kind || len(a.Items) != len(b.Items) {
		return false
	}
	if a.Kind == document.Number {
		return normalize(a.Text) == normalize(b.Text)
	}
	for i := range a.Items {
		other := &b.Items[i]
		if a.Kind == document.Object {
			other = b.Get(a.Keys[i])
		}
		if other == nil || !isSame(&a.Items[i], other) {
			return false
		}
	}
	return a.Text == b.Text
}
