//go:build !race

package protobuf

import (
	"runtime"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// The registry measures reading and comparing. This test measures what else is done with a schema, each shape at the
// largest size that the conversion of data accepts.
func TestMemoryOfDescriptorsAndDataTypes(t *testing.T) {
	allocated := func(f func()) uint64 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		f()
		runtime.ReadMemStats(&after)
		return (after.TotalAlloc - before.TotalAlloc) >> 20
	}
	for name, shape := range map[string]struct{ before, part, after string }{
		"fields":     {"message M {", "M f_%[1]d=%[1]d;", "}"},
		"optional":   {"message M {", "optional M f_%[1]d=%[1]d;", "}"},
		"packed":     {"message M {", "repeated bool f%[1]d=%[1]d[packed=false];", "}"},
		"maps":       {"message M {", "map<bool,M>f%[1]d=%[1]d;", "}"},
		"messages":   {"", "message M%d{}", ""},
		"enums":      {"message M {}", "enum E%d{A=1;}", ""},
		"long names": {"message " + strings.Repeat("M", 1000) + "{", "bool f%[1]d=%[1]d;", "}"},
	} {
		of := func(count int) *Schema {
			return mustParse(t, head+shape.before+numbered(shape.part, count)+shape.after)
		}
		each := (libraryBytes(of(200).file) - libraryBytes(of(100).file)) / 100
		count := min(47*document.DefaultMaxBytes/each, (document.DefaultMaxBytes-2000)/len(numbered(shape.part, 1)))
		var s *Schema
		var err error
		parsing := allocated(func() { s = of(count) })
		serializing := allocated(func() { serialized(t, s) })
		converting := allocated(func() { _, err = s.dataTypes() })
		t.Logf("%d %s: %d MB to parse, %d MB to serialize, %d MB to convert data", count, name, parsing, serializing, converting)
		if err != nil || parsing+max(serializing, converting) > 64 {
			t.Errorf("%s take too much memory, or fail: %v", name, err)
		}
	}
}
