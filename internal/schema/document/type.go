package document

// Type says what a schema knows about a decoded value beyond its JSON. It is nil where the schema knows nothing.
type Type interface {
	LogicalType() LogicalType
	// Member returns the type of a field, of a map's entry, of a union's branch, or of a list's element with this index.
	// jsonName differs from name if the schema has another name for a field than the JSON.
	Member(name string) (_ Type, jsonName string)
}

// Numbered is the [Type] of an enum whose symbols have numbers.
type Numbered interface {
	// Number returns the number of a symbol, or false if the enum lacks the symbol.
	Number(symbol string) (int64, bool)
}

// LogicalType is the logical type of a value, which its JSON does not show. For example, a JSON string can be plain text, a UUID or a
// timestamp. LogicalType also implements [Type], for values that have no members.
type LogicalType uint8

// The order matters: Timestamp and all constants after it are times or durations.
const (
	Plain  LogicalType = iota
	Union              // an object whose only field names the branch
	Any                // Protobuf's Any: an object whose field @type names its type; pass that name to Type.Member
	Base64             // bytes
	UUID
	Enum // the name of a symbol; see [Numbered]
	Timestamp
	Milliseconds   // a timestamp as a number
	LocalTimestamp // a date, with or without a time, in no zone
	TimeOfDay
	Duration
	AvroDuration // months, days and milliseconds in 12 bytes
)

// LogicalType implements [Type].
func (m LogicalType) LogicalType() LogicalType { return m }

// Member implements [Type].
func (LogicalType) Member(name string) (Type, string) { return nil, name }
