package avro

import (
	"cmp"
	"encoding/hex"
	"math/big"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/schemaid"
	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// Style says how data looks as JSON.
type Style uint8

const (
	// Standard is Avro's JSON encoding, in which a logical type has the value of its underlying type.
	Standard Style = iota
	// Readable has decimals as numbers, and dates, times and UUIDs as their usual texts. Encode rounds none of them.
	Readable
	// Bare is Readable without the objects that name the branches of unions. It is for display: Encode may choose another branch.
	Bare
)

// maxDecimalDigits bounds the work for one decimal.
const maxDecimalDigits = 1000

// logicalType converts the values of one logical type.
type logicalType interface {
	decode(*decoder) error
	encode(*encoder, *document.Value) error
}

// logicalTypeOf returns nil for a logical type that is absent, unknown or invalid, as the specification demands.
func logicalTypeOf(n *node, v *document.Value) logicalType {
	attribute := func(key string) string {
		if found := v.Get(key); found != nil {
			return found.Text
		}
		return ""
	}
	switch name := attribute("logicalType"); {
	case name == "decimal" && (n.kind == kindBytes || n.kind == kindFixed):
		precision, err1 := strconv.Atoi(attribute("precision"))
		scale, err2 := strconv.Atoi(cmp.Or(attribute("scale"), "0"))
		if err1 == nil && err2 == nil && scale >= 0 && precision >= max(scale, 1) {
			return decimalType{of: n, precision: precision, scale: scale}
		}
	case name == "big-decimal" && n.kind == kindBytes:
		return bigDecimalType{}
	case name == "uuid" && (n.kind == kindString || (n.kind == kindFixed && n.size == 16)):
		return uuidType{isFixed: n.kind == kindFixed}
	case timeTypes[name] != nil && timeTypes[name].kind == n.kind:
		return timeTypes[name]
	}
	return nil
}

// decimalType is an integer in two's complement that stands for itself divided by 10^scale.
type decimalType struct {
	of               *node
	precision, scale int
}

func (t decimalType) decode(d *decoder) error {
	size := t.of.size
	if t.of.kind == kindBytes {
		size = d.readLong()
	}
	return d.writeDecimal(d.take(size), int64(t.scale))
}

func (t decimalType) encode(e *encoder, v *document.Value) error {
	if t.scale > maxDecimalDigits || t.of.size > maxDecimalDigits {
		return document.ErrDataTooLarge
	}
	unscaled, scale, err := parseDecimal(v)
	if err != nil {
		return err
	}
	e.noteDecimalForm(v)
	shift := max(t.scale-scale, scale-t.scale)
	e.steps += shift / 8
	factor, remainder := new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(shift)), nil), new(big.Int)
	if scale <= t.scale {
		unscaled.Mul(unscaled, factor)
	} else {
		unscaled.QuoRem(unscaled, factor, remainder)
	}
	data := twosComplement(unscaled, int(t.of.size))
	exceedsSize := t.of.kind == kindFixed && int64(len(data)) > t.of.size
	if remainder.Sign() != 0 || exceedsSize || len(strings.TrimPrefix(unscaled.String(), "-")) > t.precision {
		return document.Mismatchf("%.50s does not fit a decimal with %d digits before the point and %d after it", v.Text, t.precision-t.scale, t.scale)
	}
	if t.of.kind == kindBytes {
		e.appendLong(int64(len(data)))
	}
	e.out = append(e.out, data...)
	return nil
}

// bigDecimalType is bytes that hold the bytes of a decimal, and then its scale.
type bigDecimalType struct{}

func (bigDecimalType) decode(d *decoder) error {
	inner := decoder{rest: d.take(d.readLong())}
	data := inner.take(inner.readLong())
	scale := inner.readLong()
	if inner.err != nil {
		return inner.err
	}
	return d.writeDecimal(data, scale)
}

func (bigDecimalType) encode(e *encoder, v *document.Value) error {
	unscaled, scale, err := parseDecimal(v)
	if err != nil {
		return err
	}
	e.noteDecimalForm(v)
	var inner encoder
	inner.text(string(twosComplement(unscaled, 0)))
	inner.appendLong(int64(scale))
	e.text(string(inner.out))
	return nil
}

func (d *decoder) writeDecimal(data []byte, scale int64) error {
	if len(data) > maxDecimalDigits || scale > maxDecimalDigits || scale < -maxDecimalDigits {
		return document.ErrDataTooLarge
	}
	n := new(big.Int).SetBytes(data)
	if len(data) > 0 && data[0] >= 0x80 {
		n.Sub(new(big.Int).Lsh(big.NewInt(1), uint(8*len(data))), n)
		d.out.WriteByte('-')
	}
	digits := n.String()
	if scale > 0 {
		digits = strings.Repeat("0", max(0, int(scale)+1-len(digits))) + digits
		point := len(digits) - int(scale)
		digits = digits[:point] + "." + digits[point:]
	} else if scale < 0 {
		digits += "e" + strconv.FormatInt(-scale, 10)
	}
	d.out.WriteString(digits)
	return d.err
}

// parseDecimal reads a number, with or without quotes. Its value is unscaled divided by 10^scale.
func parseDecimal(v *document.Value) (unscaled *big.Int, scale int, _ error) {
	if len(v.Text) <= 2*maxDecimalDigits {
		mantissa, exponentText, hasExponent := strings.Cut(strings.ToLower(v.Text), "e")
		whole, fraction, _ := strings.Cut(mantissa, ".")
		exponent, err := strconv.ParseInt(exponentText, 10, 11)
		unscaled, ok := new(big.Int).SetString(whole+fraction, 10)
		if ok && (err == nil || !hasExponent) && !strings.ContainsAny(fraction, "+-") {
			return unscaled, len(fraction) - int(exponent), nil
		}
	}
	return nil, 0, document.Mismatchf("the value is not a decimal such as 9.99")
}

// twosComplement returns n in as few bytes as possible, but at least minSize.
func twosComplement(n *big.Int, minSize int) []byte {
	if n.Sign() >= 0 {
		return n.FillBytes(make([]byte, max(minSize, n.BitLen()/8+1)))
	}
	data := twosComplement(new(big.Int).Not(n), minSize)
	for i := range data {
		data[i] = ^data[i]
	}
	return data
}

// uuidType is a UUID as a string, or in 16 bytes.
type uuidType struct{ isFixed bool }

func (t uuidType) decode(d *decoder) error {
	if !t.isFixed {
		return d.decodeStringOrBytes(d.take(d.readLong()), false)
	}
	if data := d.take(16); data != nil {
		document.AppendText(&d.out, schemaid.FormatGUID([16]byte(data)))
	}
	return d.err
}

func (t uuidType) encode(e *encoder, v *document.Value) error {
	data, _ := hex.DecodeString(strings.ReplaceAll(v.Text, "-", ""))
	switch {
	case len(data) != 16 || !strings.EqualFold(schemaid.FormatGUID([16]byte(data)), v.Text):
		return document.Mismatchf("the value is not a UUID such as 123e4567-e89b-12d3-a456-426614174000")
	case t.isFixed:
		e.out = append(e.out, data...)
	default:
		e.text(v.Text)
	}
	return nil
}

// timeType is a count of units since 1970, or since midnight. A count that the layout cannot express stays a number.
type timeType struct {
	kind   kind
	unit   time.Duration
	layout string // of the seconds and all larger parts
}

const (
	day         = 24 * time.Hour
	localLayout = "2006-01-02T15:04:05"
)

var timeTypes = map[string]*timeType{
	"date":                   {kindInt, day, time.DateOnly},
	"time-millis":            {kindInt, time.Millisecond, time.TimeOnly},
	"time-micros":            {kindLong, time.Microsecond, time.TimeOnly},
	"timestamp-millis":       {kindLong, time.Millisecond, time.RFC3339},
	"timestamp-micros":       {kindLong, time.Microsecond, time.RFC3339},
	"timestamp-nanos":        {kindLong, time.Nanosecond, time.RFC3339},
	"local-timestamp-millis": {kindLong, time.Millisecond, localLayout},
	"local-timestamp-micros": {kindLong, time.Microsecond, localLayout},
	"local-timestamp-nanos":  {kindLong, time.Nanosecond, localLayout},
}

// fractionLayouts have a fixed width, so that the texts of a type sort like its times.
var fractionLayouts = map[time.Duration]string{time.Millisecond: "05.000", time.Microsecond: "05.000000", time.Nanosecond: "05.000000000"}

func (t *timeType) timeOf(count int64) time.Time {
	if t.unit == day {
		return time.Unix(count*int64(day/time.Second), 0).UTC()
	}
	perSecond := int64(time.Second / t.unit)
	return time.Unix(count/perSecond, count%perSecond*int64(t.unit)).UTC()
}

func (t *timeType) format(at time.Time) string {
	return at.Format(strings.Replace(t.layout, "05", fractionLayouts[t.unit], 1))
}

func (t *timeType) decode(d *decoder) error {
	count := d.readLong()
	at := t.timeOf(count)
	exceedsDay := t.layout == time.TimeOnly && (count < 0 || count >= int64(day/t.unit))
	switch {
	case t.kind == kindInt && int64(int32(count)) != count:
		return document.Mismatchf("%d is not an int", count)
	case exceedsDay || at.Year() < 1 || at.Year() > 9999:
		d.out.WriteString(strconv.FormatInt(count, 10))
	default:
		document.AppendText(&d.out, t.format(at))
	}
	return d.err
}

func (t *timeType) encode(e *encoder, v *document.Value) error {
	if v.Kind == document.Number && e.encodeSimple(&node{kind: t.kind}, v) {
		return nil
	}
	text := strings.Replace(v.Text, " ", "T", 1)
	at, err := time.Parse(t.layout, text)
	if err != nil {
		at, err = time.Parse(strings.Replace(t.layout, ":05", "", 1), text)
	}
	if err != nil {
		return document.Mismatchf("the value is not a time such as %s", t.format(time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)))
	}
	if t.layout == time.TimeOnly {
		at = at.AddDate(1970, 0, 0)
	}
	count := at.Unix() / int64(day/time.Second)
	if t.unit != day {
		count = at.Unix()*int64(time.Second/t.unit) + int64(at.Nanosecond())/int64(t.unit)
	}
	if !t.timeOf(count).Equal(at) {
		return document.Mismatchf("%.50s does not fit a time in steps of %v", v.Text, t.unit)
	}
	e.appendLong(count)
	return nil
}
