package document

// Type says what a schema knows about a decoded value beyond its JSON. It is nil where the schema knows nothing.
type Type interface {
	Meaning() Meaning
	// Member returns the type of a field, of a map's entry, of a union's branch, or of a list's element with this index.
	// jsonName differs from name if the schema has another name for a field than the JSON.
	Member(name string) (_ Type, jsonName string)
}

// Numbered is the [Type] of an enum whose symbols have numbers.
type Numbered interface {
	// Number returns the number of a symbol, or false if the enum lacks the symbol.
	Number(symbol string) (int64, bool)
}

// Meaning says what the JSON of a value stands for. It is also the Type of a value without members.
type Meaning uint8

// The meanings from Timestamp on are those of times and durations.
const (
	Plain  Meaning = iota
	Union          // an object whose only field names the branch
	Any            // an object whose field @type names the member that is its type
	Base64         // bytes
	UUID
	Enum // the name of a symbol; see [Numbered]
	Timestamp
	Milliseconds   // a timestamp as a number
	LocalTimestamp // a date, with or without a time, in no zone
	TimeOfDay
	Duration
	AvroDuration // months, days and milliseconds in 12 bytes
)

// Meaning implements [Type].
func (m Meaning) Meaning() Meaning { return m }

// Member implements [Type].
func (Meaning) Member(name string) (Type, string) { return nil, name }
