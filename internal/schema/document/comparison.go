package document

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// The budget of one comparison.
const (
	stepsPerByte = 4 // of Options.MaxBytes; a step compares one pair of types, names or values
	bytesPerPair = 4 // of Options.MaxBytes, for each pair of nodes whose result is remembered
	// maxPairDepth limits the stack. Through references, a type can be nested far deeper than its text.
	maxPairDepth = 4000
)

// maxProblems limits how many problems a comparison returns.
const maxProblems = 20

// ErrTooComplex means that two schemas have too many types to be compared.
var ErrTooComplex = errors.New("the schemas are too complex to be compared")

// Comparison is the state of one comparison of a reader's schema with a writer's, both made of nodes of the type T. The
// zero value is ready for use.
type Comparison[T any] struct {
	// MaxBytes is that of the Options of the new schema, which is the lower of the two. The budget grows with it.
	MaxBytes int

	// known caches the results for pairs of nodes, reader first. While a pair is being compared, it is assumed to be
	// compatible. This ends the recursion for a type that contains itself: such a type is compatible unless some other part
	// of it is not.
	known    map[[2]*T]bool
	assumed  [][2]*T // the pairs that the map above marks compatible, in the order in which their comparison began
	steps    int
	depth    int // how many calls of Once are in progress
	trying   int // how many calls of Try are in progress
	problems []string
}

// Place is the position of a comparison within the schemas: a field, and the position of the type that contains it. It is
// formatted only when a problem is reported, because names can be long.
type Place struct {
	In    *Place // nil for the outermost type
	Field string
}

func (p *Place) String() string {
	var fields []string
	for ; p != nil; p = p.In {
		fields = append(fields, Truncate(p.Field))
	}
	slices.Reverse(fields)
	return "/" + strings.Join(fields, "/")
}

// maxShownBytes is how much of a name messages show.
const maxShownBytes = 100

// Truncate truncates a text that a client has chosen, for use in a message.
func Truncate(text string) string {
	if len(text) > maxShownBytes {
		return strings.ToValidUTF8(text[:maxShownBytes], "") + "…"
	}
	return text
}

// Step counts n steps of work. It reports false if there are too many.
func (c *Comparison[T]) Step(n int) bool {
	c.steps += n
	return c.steps <= c.maxSteps()
}

func (c *Comparison[T]) limit() int { return Options{MaxBytes: c.MaxBytes}.Limit() }

func (c *Comparison[T]) maxSteps() int { return stepsPerByte * c.limit() }

// Steps returns how many steps were counted.
func (c *Comparison[T]) Steps() int { return c.steps }

// Once calls compare for a pair of nodes, unless the pair has been compared before, and returns its result.
func (c *Comparison[T]) Once(reader, writer *T, at *Place, compare func() bool) bool {
	pair := [2]*T{reader, writer}
	if result, ok := c.known[pair]; ok {
		return result || c.Fail(at, "TYPE_MISMATCH: the reader's type cannot read the writer's, as already found elsewhere in the schema")
	}
	if c.depth == maxPairDepth || len(c.known) > c.limit()/bytesPerPair {
		return c.Step(c.maxSteps() + 1)
	}
	c.depth++
	defer func() { c.depth-- }()
	if c.known == nil {
		c.known = map[[2]*T]bool{}
	}
	c.known[pair] = true
	began := len(c.assumed)
	c.assumed = append(c.assumed, pair)
	if compare() {
		return true
	}
	// The pair is incompatible. Forget the pairs that were found compatible during this call: their results may rest on the
	// assumption that this pair is compatible.
	for _, p := range c.assumed[began:] {
		delete(c.known, p)
	}
	c.assumed = c.assumed[:began]
	c.known[pair] = false
	return false
}

// Try calls compare without recording the problems that it finds. Use it for an alternative that may fail while another one
// succeeds.
func (c *Comparison[T]) Try(compare func() bool) bool {
	c.trying++
	defer func() { c.trying-- }()
	return compare()
}

// IsTrying reports whether a call of Try is in progress. The caller can then stop at the first mismatch, because no problems
// are recorded.
func (c *Comparison[T]) IsTrying() bool { return c.trying > 0 }

// Fail records a problem and returns false. String arguments are truncated with Truncate.
func (c *Comparison[T]) Fail(at *Place, format string, args ...any) bool {
	if c.trying == 0 && len(c.problems) < maxProblems {
		for i, a := range args {
			if text, ok := a.(string); ok {
				args[i] = Truncate(text)
			}
		}
		c.problems = append(c.problems, fmt.Sprintf(format, args...)+" (at "+at.String()+")")
	}
	return false
}

// Result returns the recorded problems, or ErrTooComplex if the comparison took too many steps.
func (c *Comparison[T]) Result() ([]string, error) {
	if c.steps > c.maxSteps() {
		return nil, ErrTooComplex
	}
	return c.problems, nil
}
