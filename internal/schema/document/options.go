package document

import (
	"cmp"
	"errors"
	"fmt"
)

// Limits for the text of a schema together with the texts of all schemas that it refers to.
const (
	DefaultMaxBytes = 1 << 20 // the default of the setting barnabas.schemas.max.bytes
	HighestMaxBytes = 8 << 20 // the highest value of that setting
)

// MaxImports limits how many other schemas one schema may depend on.
const MaxImports = 1000

// Options say how a schema of any type is read. The zero value is for a new schema under the default limit.
type Options struct {
	// MaxBytes limits the text of the schema together with its imports; 0 means DefaultMaxBytes. The budgets of memory and
	// work grow in proportion to it.
	MaxBytes int
	// Lenient accepts mistakes that other registries have accepted, as far as data can still be read with the schema.
	Lenient bool
}

// Stored returns the options for a schema that a registry has accepted already. That may have been another registry, or
// this one with a higher limit.
func Stored() Options { return Options{MaxBytes: HighestMaxBytes, Lenient: true} }

// Limit returns MaxBytes, or its default.
func (o Options) Limit() int { return cmp.Or(o.MaxBytes, DefaultMaxBytes) }

// CheckSize returns an error if a schema and its imports together are longer than the limit.
func (o Options) CheckSize(text string, imports []Import) error {
	size := len(text)
	for _, i := range imports {
		size += len(i.Text)
	}
	if size > o.Limit() {
		return fmt.Errorf("the schema has %d bytes with those that it refers to, more than %d", size, o.Limit())
	}
	return nil
}

// memoryPerByte is how many bytes a parser may allocate for each byte of the limit. Real schemas take 10 to 30 for each byte
// of their text. The rest of 64 is left for the text that is written, and for what the parsers do not count.
const memoryPerByte = 48

// ErrTooDense means that a schema is within the limit of bytes, but has so many parts that it exceeds its Budget.
var ErrTooDense = errors.New("the schema has too many parts for the memory that one schema may take; barnabas.schemas.max.bytes raises the limit")

// Budget is the memory that is left for reading one schema with its imports. It is not safe for concurrent use.
type Budget struct{ left int }

// NewBudget returns the budget of one schema.
func (o Options) NewBudget() *Budget { return &Budget{memoryPerByte * o.Limit()} }

// Spend counts bytes before they are allocated. It returns ErrTooDense once the budget is used up.
func (b *Budget) Spend(bytes int) error {
	b.left -= bytes
	if b.left < 0 {
		return ErrTooDense
	}
	return nil
}
