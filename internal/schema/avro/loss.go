package avro

import (
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// loss ranks what an encoding loses of a value. A union takes the first branch with the lowest.
type loss uint8

const (
	noLoss   loss = iota
	lostForm      // the number is the same, but 1.0 has become an integer, or the text "007" the decimal 7
	roundedToDouble
	roundedToFloat
)

// noteLoss records a loss for the unions that are choosing a branch. A default is the schema's own value, so it loses nothing.
func (e *encoder) noteLoss(l loss) {
	if !e.inDefault {
		e.loss = max(e.loss, l)
	}
}

// noteRounding records a loss if a reader would not see the number v again in f. 0.1 is no binary fraction, but it is read as 0.1.
func (e *encoder) noteRounding(v *document.Value, f float64, bits int, l loss) {
	if e.isChoosing && v.Kind == document.Number && significantDigits(v.Text) != significantDigits(strconv.FormatFloat(f, 'e', -1, bits)) {
		e.noteLoss(l)
	}
}

// significantDigits returns the digits of a number without its exponent, and without zeros at both ends.
func significantDigits(number string) string {
	if i := strings.IndexAny(number, "eE"); i >= 0 {
		number = number[:i]
	}
	return strings.Trim(strings.Replace(number, ".", "", 1), "-0")
}

// noteDecimalForm records a loss if a decimal is given as a text that begins like a telephone number or a postal code.
func (e *encoder) noteDecimalForm(v *document.Value) {
	if t := v.Text; v.Kind == document.Text && len(t) > 1 && (t[0] == '+' || (t[0] == '0' && t[1] != '.')) {
		e.noteLoss(lostForm)
	}
}
