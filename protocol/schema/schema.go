package schema

// Kind is the type of a field, or of the elements of an array field.
type Kind uint8

// The kinds of Kafka's message definitions.
const (
	Bool Kind = iota
	Int8
	Int16
	Uint16
	Int32
	Uint32
	Int64
	Float64
	UUID
	String
	Bytes
	Records // bytes that hold record batches
	Struct  // a struct described by Field.Fields
)

// fixedSizes are the wire sizes of the kinds that have one size only, 0 for the others.
var fixedSizes = [...]uint8{
	Bool: 1, Int8: 1, Int16: 2, Uint16: 2, Int32: 4, Uint32: 4, Int64: 8, Float64: 8, UUID: 16, Struct: 0,
}

// Versions is a range of versions: First up to, but not including, End. The zero value
// holds none.
type Versions struct{ First, End int8 }

// Contain reports whether version is in the range.
func (v Versions) Contain(version int16) bool {
	return version >= int16(v.First) && version < int16(v.End)
}

// Field is one field of a message or struct. It exists only in the message versions within Versions. In a version that is also within
// Tagged, it is an optional field of the tag section. In its other versions, it is always on the wire.
type Field struct {
	Name     string // the field's name in Apache Kafka's message definitions
	Kind     Kind
	Array    bool     // an array of Kind
	Versions Versions // the versions in which the field exists
	Nullable Versions // the versions in which it may be null
	Tagged   Versions // the versions in which it is a tagged field
	Tag      uint8    // its tag number in those versions
	GoSize   uint16   // upper bound on the size of one element as a kmsg Go value; only for arrays and nullable structs
	Fields   []Field  // the struct's fields, in wire order; only if Kind is Struct
}

// Message is a request or a response.
type Message struct {
	Name     string
	Flexible int16 // first flexible version, Never if there is none
	GoSize   uint16
	Fields   []Field
}

// Never is the value of Message.Flexible for a message that has no flexible version.
const Never = 1<<15 - 1

// API describes the messages of one API key. Min to Max are the stable versions that Apache Kafka 3.9 or 4.3 serves. If the API has no
// stable version, Max is below Min.
type API struct {
	Key      int16
	Name     string // as Apache's ApiKeys shows it, e.g. "ListOffsets"
	Min, Max int16
	Request  Message
	Response Message
}

// Lookup returns the API of a key, or nil.
func Lookup(key int16) *API {
	if key == AdminKey {
		return &admin
	}
	if key < 0 || int(key) >= len(apis) {
		return nil
	}
	return &apis[key]
}

// All returns every API of Apache Kafka in the order of its key.
func All() []API { return apis[:] }

// IsFlexible reports whether a version has compact lengths and tag sections. If version Max is flexible, all versions above Max
// count as flexible too.
func (a *API) IsFlexible(version int16) bool { return version >= a.Request.Flexible }

// RequestHeaderVersion returns 0, 1 or 2.
func (a *API) RequestHeaderVersion(version int16) int16 {
	switch {
	case a.IsFlexible(version):
		return 2
	case a.Key == 7 && version == 0: // ControlledShutdown, the one header without client id
		return 0
	}
	return 1
}

// ResponseHeaderVersion returns 0 or 1.
func (a *API) ResponseHeaderVersion(version int16) int16 {
	if a.Key != 18 && version >= a.Response.Flexible { // the ApiVersions response is read before versions are known
		return 1
	}
	return 0
}
