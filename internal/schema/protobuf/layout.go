package protobuf

import (
	"cmp"
	"slices"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// layout is a message type in the form in which plain data is converted between JSON and bytes directly. The Protobuf library builds a
// message of maps and interfaces in between, which takes several times as long.
//
// Data is plain if it is valid, is written as serializers and Decode write it, and has only scalars, enums, lists, maps with string keys,
// timestamps and messages of these. The conversion gives up at anything else, and the library then converts the whole record or words
// the error. Invariant: where both succeed, their results are equal byte for byte. The bytes of a key choose its partition.
type layout struct {
	isOpaque    bool // only the library converts this type
	isTimestamp bool
	fields      []fieldLayout  // in the order of their declaration, which is that of the JSON
	wireOrder   []int          // indexes into fields, in the order in which the library writes them
	byName      map[string]int // by both names that JSON may use
	byNumber    map[protowire.Number]int
}

type fieldLayout struct {
	jsonName string // with its quotes and the colon
	number   protowire.Number
	kind     protoreflect.Kind
	wire     protowire.Type // of one value
	oneof    uint64         // a bit that the fields of a oneof share; 0 outside one

	isList, isPacked, isMap, hasPresence, isRequired bool

	enum    protoreflect.EnumValueDescriptors
	message func() *layout // for a map, that of its entries; a function, because types can contain themselves
}

// Limits on plain data. They are so far below those of the library's path that they cannot change what is accepted.
const (
	maxPlainSteps = document.MaxDataValues / 10
	maxPlainDepth = maxDepth / 2
	// maxPlainFields bounds the fields of a type, and so the memory of its layout and the work for an empty message.
	maxPlainFields = 1000
	maxPlainOneofs = 64
)

// wellKnownPackage has the types with a JSON form of their own.
const wellKnownPackage = "google.protobuf"

func (d *dataTypes) layoutOf(md protoreflect.MessageDescriptor) *layout {
	known, ok := d.layouts.Load(md)
	if !ok {
		known, _ = d.layouts.LoadOrStore(md, d.newLayout(md))
	}
	return known.(*layout)
}

func (d *dataTypes) newLayout(md protoreflect.MessageDescriptor) *layout {
	fields, opaque := md.Fields(), &layout{isOpaque: true}
	l := &layout{isTimestamp: isTimestamp(md), byName: map[string]int{}, byNumber: map[protowire.Number]int{}}
	isWellKnown := md.FullName().Parent() == wellKnownPackage
	if (isWellKnown && !l.isTimestamp) || md.ExtensionRanges().Len() > 0 || fields.Len() > maxPlainFields || md.Oneofs().Len() > maxPlainOneofs {
		return opaque
	}
	for i := range fields.Len() {
		fd := fields.Get(i)
		for _, name := range []string{fd.JSONName(), fd.TextName()} {
			if other, isTaken := l.byName[name]; (isTaken && other != i) || !protoreflect.Name(name).IsValid() {
				return opaque
			}
			l.byName[name] = i
		}
		if fd.Kind() == protoreflect.GroupKind || (fd.Enum() != nil && fd.Enum().FullName().Parent() == wellKnownPackage) {
			return opaque
		}
		l.fields, l.wireOrder, l.byNumber[fd.Number()] = append(l.fields, d.newFieldLayout(fd)), append(l.wireOrder, i), i
	}
	slices.SortFunc(l.wireOrder, func(i, j int) int {
		a, b := &l.fields[i], &l.fields[j]
		return cmp.Or(cmp.Compare(a.oneof, b.oneof), cmp.Compare(a.number, b.number))
	})
	return l
}

// isTimestamp also checks the fields, because a schema may declare another type with this name.
func isTimestamp(md protoreflect.MessageDescriptor) bool {
	has := func(i int, kind protoreflect.Kind) bool {
		fd := md.Fields().Get(i)
		return int(fd.Number()) == i+1 && fd.Kind() == kind && !fd.HasPresence() && !fd.IsList()
	}
	return md.FullName() == wellKnownPackage+".Timestamp" && md.Fields().Len() == 2 && has(0, protoreflect.Int64Kind) && has(1, protoreflect.Int32Kind)
}

func (d *dataTypes) newFieldLayout(fd protoreflect.FieldDescriptor) fieldLayout {
	f := fieldLayout{jsonName: `"` + fd.JSONName() + `":`, number: fd.Number(), kind: fd.Kind(), isList: fd.IsList(), isPacked: fd.IsPacked(),
		isMap: fd.IsMap(), hasPresence: fd.HasPresence(), isRequired: fd.Cardinality() == protoreflect.Required}
	if oneof := fd.ContainingOneof(); oneof != nil && !oneof.IsSynthetic() {
		f.oneof = 1 << oneof.Index()
	}
	switch f.kind {
	case protoreflect.MessageKind:
		f.wire, f.message = protowire.BytesType, sync.OnceValue(func() *layout { return d.layoutOf(fd.Message()) })
	case protoreflect.StringKind, protoreflect.BytesKind:
		f.wire = protowire.BytesType
	case protoreflect.Fixed32Kind, protoreflect.Sfixed32Kind, protoreflect.FloatKind:
		f.wire = protowire.Fixed32Type
	case protoreflect.Fixed64Kind, protoreflect.Sfixed64Kind, protoreflect.DoubleKind:
		f.wire = protowire.Fixed64Type
	case protoreflect.EnumKind:
		f.enum = fd.Enum().Values()
	}
	return f
}

// entryFields returns the key and the value of a map's entries, or false unless the keys are strings.
func (f *fieldLayout) entryFields() (key, value *fieldLayout, ok bool) {
	entry := f.message()
	if entry.isOpaque || entry.fields[0].kind != protoreflect.StringKind {
		return nil, nil, false
	}
	return &entry.fields[0], &entry.fields[1], true
}

// The seconds of the years 1 to 9999, which a timestamp must be in.
const minSeconds, maxSeconds = -62135596800, 253402300799
