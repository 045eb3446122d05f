package condition

import (
	"bytes"
	"cmp"
	"errors"
	"math"
	"math/big"
	"strconv"
	"unicode/utf8"

	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// operationOf returns nil for an unknown operator.
func operationOf(operator string) func(e *Evaluator, a, b value) value {
	switch operator {
	case "==":
		return (*Evaluator).equal
	case "!=":
		return func(e *Evaluator, a, b value) value { return e.equal(a, b).negated() }
	case "<":
		return ordering(-1, -1)
	case "<=":
		return ordering(-1, 0)
	case ">=":
		return ordering(0, 1)
	case ">":
		return ordering(1, 1)
	case "contains":
		inText := textOperation(bytes.Contains)
		return func(e *Evaluator, a, b value) value {
			if a.kind == kindList {
				return e.isIn(b, a)
			}
			return inText(e, a, b)
		}
	case "startsWith":
		return textOperation(bytes.HasPrefix)
	case "endsWith":
		return textOperation(bytes.HasSuffix)
	case "in":
		return (*Evaluator).isIn
	case "??":
		return func(_ *Evaluator, a, b value) value {
			if a.kind == kindNull {
				return b
			}
			return a
		}
	case "+", "-", "*", "/", "%":
		return func(e *Evaluator, a, b value) value { return e.calculate(operator, a, b) }
	}
	return nil
}

func (e *Evaluator) equal(a, b value) value {
	e.spend(len(a.text))
	switch {
	case b.kind == kindError:
		return b
	case a.kind == kindNull || b.kind == kindNull:
		return boolean(a.kind == b.kind)
	case isNotation(&a, &b) || isNotation(&b, &a):
		return boolean(true)
	case a.kind >= kindList || b.kind >= kindList:
		return failure(errTypes)
	case areTimes(&a, &b):
		order, err := e.compareTimes(a, b)
		if err != nil {
			return failure(err)
		}
		return boolean(order == 0)
	case a.kind == kindNumber || b.kind == kindNumber:
		order, ok := e.compareNumbers(a.digits(), b.digits())
		if !ok && (a.mayHideNumber() || b.mayHideNumber()) {
			return failure(errTypes)
		}
		if asFloats, mayBe := e.compareAsFloats(&a, &b); mayBe && asFloats == 0 && order != 0 {
			return failure(errFloat)
		}
		return boolean(ok && order == 0)
	case a.meaning == document.UUID || b.meaning == document.UUID:
		return boolean(bytes.EqualFold(a.text, b.text))
	case a.schema == nil && b.schema == nil:
		if order, ok := e.compareTimestampTexts(a.text, b.text); ok {
			return boolean(order == 0)
		}
	}
	return boolean(bytes.Equal(a.text, b.text))
}

func (e *Evaluator) equalList(list value, items []term) value {
	list = e.structured(list)
	if list.kind == kindList && list.count() != len(items) {
		return boolean(false)
	}
	wanted := make([]value, len(items))
	for i, item := range items {
		wanted[i] = item(e)
	}
	e.steps -= operationSteps * len(items)
	return e.quantify(list, func(e *Evaluator) value {
		next := wanted[0]
		wanted = wanted[1:]
		return e.equal(e.element, next)
	}, false)
}

// isNotation reports whether shown is a notation for the bytes of a whole key, value or header. A number stands only for an integer.
func isNotation(shown, of *value) bool {
	if of.whole == nil || of.kind == kindNumber {
		return false
	}
	_, isInteger := records.Integer(*of.whole)
	return (isInteger || shown.kind == kindText) && records.IsNotation(shown.text, *of.whole)
}

// isBinary reports whether v is a whole key, value or header that has no schema and is no text.
func (v value) isBinary() bool { return v.whole != nil && v.schema == nil && !records.IsText(v.text) }

// mayHideNumber reports whether v may stand for a number in an unknown encoding or unit.
func (v value) mayHideNumber() bool {
	return v.isBinary() || v.meaning == document.Base64 || (v.meaning == document.Enum && v.kind == kindText) || beginsWithDate(v.text)
}

// digits returns the text of a value that is used as a number.
func (v value) digits() []byte {
	if enum, isNumbered := v.schema.(document.Numbered); isNumbered {
		if n, ok := enum.Number(string(v.text)); ok {
			return strconv.AppendInt(nil, n, 10)
		}
	}
	if v.whole != nil {
		if n, ok := records.Integer(v.text); ok && v.isBinary() {
			return strconv.AppendInt(nil, n, 10)
		}
	}
	return v.text
}

// floatDigits reads binary data as Kafka's FloatSerializer and DoubleSerializer write it. It returns nil unless the number
// has a usual magnitude, which the bytes of most integers do not give.
func (v *value) floatDigits() []byte {
	if v.whole == nil {
		return nil
	}
	bits, _ := records.Integer(v.text)
	f, lowest, highest := math.Float64frombits(uint64(bits)), 1e-9, 1e15
	if len(v.text) == 4 {
		f, lowest, highest = float64(math.Float32frombits(uint32(bits))), 1e-6, 1e9
	}
	if size := math.Abs(f); lowest <= size && size <= highest && v.isBinary() {
		return strconv.AppendFloat(nil, f, 'f', -1, 8*len(v.text))
	}
	return nil
}

// compareAsFloats returns false if neither value may be a binary floating-point number.
func (e *Evaluator) compareAsFloats(a, b *value) (order int, ok bool) {
	x, y := a.floatDigits(), b.floatDigits()
	switch {
	case x == nil && y == nil:
		return 0, false
	case x == nil:
		x = a.digits()
	case y == nil:
		y = b.digits()
	}
	return e.compareNumbers(x, y)
}

func (e *Evaluator) compare(a, b value) (order int, _ error) {
	switch {
	case areTimes(&a, &b):
		return e.compareTimes(a, b)
	case a.meaning == document.Base64 || b.meaning == document.Base64:
		return 0, errTypes
	}
	if order, ok := e.compareTimestampTexts(a.text, b.text); ok {
		return order, nil
	}
	if order, ok := e.compareNumbers(a.digits(), b.digits()); ok {
		if asFloats, mayBe := e.compareAsFloats(&a, &b); mayBe && asFloats != order {
			return 0, errFloat
		}
		return order, nil
	}
	if a.kind != kindText || b.kind != kindText {
		return 0, errTypes
	}
	return bytes.Compare(a.text, b.text), nil
}

func ordering(lowest, highest int) func(e *Evaluator, a, b value) value {
	return func(e *Evaluator, a, b value) value {
		if a.kind == kindNull || b.kind == kindNull {
			return boolean(false)
		}
		order, err := e.compare(a, b)
		if err != nil {
			return failure(err)
		}
		return boolean(lowest <= order && order <= highest)
	}
}

// maxNumberBytes bounds the work for one number, together with the range of float64.
const maxNumberBytes = 400

// float returns a number, or a text that is one, rounded.
func (e *Evaluator) float(text []byte) (float64, bool) {
	if len(text) < 16 && skipDigits(text, 0) == len(text) { // the usual case
		n, _ := strconv.ParseInt(string(text), 10, 64)
		return float64(n), true
	}
	if len(text) > maxNumberBytes || bytes.ContainsFunc(text, func(r rune) bool { return r > '9' && r != 'e' && r != 'E' }) {
		return 0, false
	}
	e.steps -= len(text)
	if len(text) > 19 || bytes.ContainsAny(text, "eE") {
		e.steps -= 1000 // ParseFloat may take its slow path
	}
	f, err := strconv.ParseFloat(string(text), 64)
	return f, err == nil
}

func (e *Evaluator) exact(text []byte) (*big.Rat, bool) {
	e.steps -= 100
	if f, ok := e.float(text); !ok || f == 0 { // the exponent of a zero can be huge
		return new(big.Rat), ok
	}
	return new(big.Rat).SetString(string(text))
}

func (e *Evaluator) compareNumbers(a, b []byte) (order int, ok bool) {
	if isPositiveInteger(a) && isPositiveInteger(b) { // the usual case
		return cmp.Or(cmp.Compare(len(a), len(b)), bytes.Compare(a, b)), true
	}
	roundedA, okA := e.float(a)
	roundedB, okB := e.float(b)
	if !okA || !okB || roundedA != roundedB || bytes.Equal(a, b) {
		return cmp.Compare(roundedA, roundedB), okA && okB
	}
	x, okA := e.exact(a)
	y, okB := e.exact(b)
	if !okA || !okB {
		return 0, false
	}
	return x.Cmp(y), true
}

func isPositiveInteger(text []byte) bool {
	return len(text) <= maxNumberBytes && skipDigits(text, 0) == len(text) && text[0] != '0'
}

func (e *Evaluator) calculate(operator string, a, b value) value {
	if a.kind == kindNull || b.kind == kindNull {
		return value{}
	}
	x, okA := e.exact(a.digits())
	y, okB := e.exact(b.digits())
	switch {
	case !okA || !okB:
		return failure(errTypes)
	case a.floatDigits() != nil || b.floatDigits() != nil:
		return failure(errFloat)
	case operator == "+":
		x.Add(x, y)
	case operator == "-":
		x.Sub(x, y)
	case operator == "*":
		x.Mul(x, y)
	case y.Sign() == 0:
		return failure(errors.New("the condition divides by zero"))
	case operator == "/":
		x.Quo(x, y)
	case x.IsInt() && y.IsInt():
		x.SetInt(new(big.Int).Rem(x.Num(), y.Num()))
	default:
		return failure(errTypes)
	}
	digits, isExact := x.FloatPrec()
	if !isExact {
		digits += 40
	}
	return value{kind: kindNumber, text: []byte(x.FloatString(digits))}
}

func textOperation(test func(text, part []byte) bool) func(e *Evaluator, a, b value) value {
	return func(e *Evaluator, a, b value) value {
		return e.testText(a, func(text []byte) bool { return b.text != nil && test(text, b.text) })
	}
}

// testText tests a text, or the JSON of another value. JSON is also tested without its escapes.
func (e *Evaluator) testText(v value, test func([]byte) bool) value {
	switch {
	case v.kind == kindHeaders:
		return failure(errTypes)
	case v.kind == kindList:
		return failure(errListText)
	case v.kind != kindNull && test(v.text):
		return boolean(true)
	case !v.hasEscapes():
		return boolean(false)
	}
	e.steps -= 2 * bytes.Count(v.text, []byte(`\`))
	e.unescaped = records.AppendUnescaped(e.unescaped[:0], v.text, 0)
	return boolean(test(e.unescaped))
}

// hasEscapes reports whether the text of v is JSON with escapes, and not just a text that has a backslash.
func (v value) hasEscapes() bool {
	return records.HasEscapes(v.text) && (v.whole != nil || skipValue(v.text, 0, 0, nil) == len(v.text))
}

func changeCase(change func([]byte) []byte) func(e *Evaluator, a, _ value) value {
	return func(e *Evaluator, a, _ value) value {
		if a.kind == kindList {
			return failure(errListText)
		}
		if len(a.text) == 0 {
			return a
		}
		if !e.spend(len(a.text) * bytesPerStep) { // this also bounds the memory
			return failure(errTooMuchWork)
		}
		if a.hasEscapes() {
			a.text = records.AppendUnescaped(nil, a.text, utf8.RuneSelf) // it remains JSON
		}
		return textOrNull(change(a.text))
	}
}

func (e *Evaluator) isIn(item, all value) value {
	switch all = e.structured(all); all.kind {
	case kindObject, kindHeaders:
		_, exists := e.lookUp(all, item)
		return boolean(exists)
	}
	return e.quantify(all, func(e *Evaluator) value { return e.equal(item, e.element) }, true)
}

func (e *Evaluator) length(of, _ value) value {
	switch of.kind {
	case kindNull:
		return of
	case kindText:
		return integer(int64(utf8.RuneCount(of.text)))
	case kindList, kindObject:
		return integer(int64(of.count()))
	case kindHeaders:
		return integer(int64(len(e.record.Headers)))
	}
	return failure(errTypes)
}
