// Package schemaid finds out which schema a record's key or value was written with, in the formats of Confluent's serializers. The
// schema's id is either at the start of the data ([ParsePrefix]) or in a record header ([ParseHeader]). The package does not look the
// schema up, so both the broker and the tools can use it.
package schemaid

import (
	"encoding/binary"
	"fmt"
)

// The headers that can name the schema of a record's key and of its value. If a record repeats such a header, the last one counts. If it
// has no such header, the schema id is at the start of the key or value. Confluent's deserializers follow the same rules.
const (
	KeyHeader   = "__key_schema_id"
	ValueHeader = "__value_schema_id"
)

// The sizes of the two ways to name a schema: a byte 0 and an id, or a byte 1 and a GUID. The second is used only in headers.
const (
	PrefixBytes = 5
	guidBytes   = 17
)

// Name names a schema by its id or by its GUID. The zero value names none.
type Name struct {
	ID   int32
	GUID [16]byte
}

// String returns a text such as "id 7".
func (n Name) String() string {
	if n.ID == 0 {
		return "GUID " + FormatGUID(n.GUID)
	}
	return fmt.Sprint("id ", n.ID)
}

// FormatGUID returns a GUID as the registry writes it, with hyphens.
func FormatGUID(g [16]byte) string {
	return fmt.Sprintf("%x-%x-%x-%x-%x", g[:4], g[4:6], g[6:8], g[8:10], g[10:])
}

// ParsePrefix returns the schema that the start of a key or a value names. Other binary data can look the same by chance.
func ParsePrefix(data []byte) Name {
	if len(data) < PrefixBytes || data[0] != 0 {
		return Name{}
	}
	return Name{ID: max(0, int32(binary.BigEndian.Uint32(data[1:])))}
}

// ParseHeader returns the schema that the value of a KeyHeader or a ValueHeader names, and the bytes after the name.
func ParseHeader(value []byte) (name Name, rest []byte) {
	if name = ParsePrefix(value); name.ID > 0 {
		return name, value[PrefixBytes:]
	}
	if len(value) < guidBytes || value[0] != 1 {
		return Name{}, nil
	}
	return Name{GUID: [16]byte(value[1:])}, value[guidBytes:]
}
