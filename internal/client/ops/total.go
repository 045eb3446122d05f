package ops

// Total is the sum or the maximum of several numbers, some of which may be unknown, for example because a broker did not respond. The
// caller passes a negative number for an unknown one. The zero value contains no numbers, and its total is unknown.
type Total struct {
	value                int64
	hasKnown, hasMissing bool
}

// Add adds a figure to a sum.
func (t *Total) Add(n int64) { t.take(n, t.value+n) }

// Raise adds a figure to a maximum.
func (t *Total) Raise(n int64) { t.take(n, max(t.value, n)) }

func (t *Total) take(n, result int64) {
	if n < 0 {
		t.hasMissing = true
		return
	}
	t.value, t.hasKnown = result, true
}

// Value returns the total of the known numbers, or -1 if no number is known. It also returns -1 if the total is 0 and some numbers are
// unknown, because that 0 may be wrong.
func (t Total) Value() int64 {
	if !t.hasKnown || (t.hasMissing && t.value == 0) {
		return -1
	}
	return t.value
}

// IsPartial reports whether Value is only a lower bound.
func (t Total) IsPartial() bool { return t.hasMissing && t.value > 0 }

// Text formats Value, and says if it is a lower bound.
func (t Total) Text(format func(int64) string) string {
	return AtLeast(t.IsPartial(), format(t.Value()))
}

// AtLeast marks a figure as a lower bound if isPartial is true.
func AtLeast(isPartial bool, figure string) string {
	if isPartial {
		return "at least " + figure
	}
	return figure
}
