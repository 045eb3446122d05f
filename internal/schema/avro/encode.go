package avro

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// maxEncodeSteps limits the work of Encode. One value can take several steps, because defaults are filled in and union
// branches are tried.
const maxEncodeSteps = 10 * document.MaxDataValues

// Encode appends the binary encoding of v, which is in Avro's JSON encoding; see Decode. It is lenient in two ways: a union
// value may omit the name of its type, in which case the first branch that loses least of it is used, and a record may omit fields
// that have defaults. It rejects fields that the schema does not have.
func (s *Schema) Encode(dst []byte, v *document.Value) ([]byte, error) {
	return s.EncodeAs(Standard, dst, v)
}

// EncodeAs is Encode with a choice of the style.
func (s *Schema) EncodeAs(style Style, dst []byte, v *document.Value) ([]byte, error) {
	e := encoder{style: style, out: dst}
	err := e.value(s.root, v, 0)
	if err == nil && len(e.out) > document.MaxDataBytes {
		err = document.ErrDataTooLarge
	}
	return e.out, err
}

type encoder struct {
	style     Style
	out       []byte
	steps     int
	inDefault bool // encoding a default, in which union values never name their branch

	isChoosing bool // a union around the value has several branches to choose from
	loss       loss // the highest in the branch that is being tried
}

func (e *encoder) appendLong(n int64) { e.out = binary.AppendVarint(e.out, n) }

func (e *encoder) text(s string) {
	e.appendLong(int64(len(s)))
	e.out = append(e.out, s...)
}

func (e *encoder) value(n *node, v *document.Value, depth int) error {
	e.steps += 1 + len(v.Text)/32
	if e.steps > maxEncodeSteps || depth > 2*document.MaxDepth || len(e.out) > document.MaxDataBytes {
		return document.ErrDataTooLarge
	}
	switch k := n.kind; {
	case n.logical != nil && e.style != Standard && !e.inDefault:
		return n.logical.encode(e, v)
	case k == kindUnion:
		return e.encodeUnion(n, v, depth)
	case k == kindRecord && v.Kind == document.Object:
		return e.record(n, v, depth)
	case k == kindArray && v.Kind == document.Array, k == kindMap && v.Kind == document.Object:
		return e.encodeItems(n, v, depth)
	case e.encodeSimple(n, v):
		return nil
	}
	return document.Mismatchf("the value is not a valid %s", n.fullName().displayName())
}

// encodeSimple appends a value of a primitive, enum or fixed type. It returns false if the value is not of that type.
func (e *encoder) encodeSimple(n *node, v *document.Value) bool {
	switch k := n.kind; {
	case k == kindNull:
		return v.Kind == document.Null
	case k == kindBoolean && v.Kind == document.Boolean:
		e.out = append(e.out, 0)
		if v.Text == "true" {
			e.out[len(e.out)-1] = 1
		}
		return true
	case (k == kindInt || k == kindLong) && v.Kind == document.Number:
		i, ok := v.Integer()
		e.appendLong(i)
		return ok && (k == kindLong || int64(int32(i)) == i)
	case k == kindFloat && isFloat(v):
		f, err := strconv.ParseFloat(v.Text, 32)
		e.out = binary.LittleEndian.AppendUint32(e.out, math.Float32bits(float32(f)))
		e.noteRounding(v, f, 32, roundedToFloat)
		return err == nil
	case k == kindDouble && isFloat(v):
		f, err := strconv.ParseFloat(v.Text, 64)
		e.out = binary.LittleEndian.AppendUint64(e.out, math.Float64bits(f))
		e.noteRounding(v, f, 64, roundedToDouble)
		return err == nil
	case v.Kind != document.Text:
		return false
	case k == kindString:
		e.text(v.Text)
		return true
	case k == kindEnum && n.symbolSet[v.Text]:
		i := slices.Index(n.symbols, v.Text)
		e.steps += i / 16
		e.appendLong(int64(i))
		return true
	case k == kindBytes || k == kindFixed:
		b := make([]byte, 0, len(v.Text))
		for _, r := range v.Text {
			if r > 0xff {
				return false
			}
			b = append(b, byte(r))
		}
		if k == kindBytes {
			e.appendLong(int64(len(b)))
		}
		e.out = append(e.out, b...)
		return k == kindBytes || int64(len(b)) == n.size
	}
	return false
}

func isFloat(v *document.Value) bool {
	return v.Kind == document.Number || (v.Kind == document.Text && (v.Text == "NaN" || v.Text == "Infinity" || v.Text == "-Infinity"))
}

func (e *encoder) encodeUnion(n *node, v *document.Value, depth int) error {
	if v.Kind == document.Object && len(v.Keys) == 1 && !e.inDefault {
		e.steps += len(n.branches) * (8 + len(v.Keys[0])/8) / 64
		name := parseQualifiedName(v.Keys[0], "")
		if i := slices.IndexFunc(n.branches, func(b *node) bool { return b.fullName() == name }); i >= 0 {
			e.appendLong(int64(i))
			return e.value(n.branches[i], &v.Items[0], depth+1)
		}
	}
	return e.chooseBranch(n, v, depth)
}

// chooseBranch encodes a value that does not name its branch. A float takes any number, so the first branch that fits could round a
// number that a later one holds exactly. The best encoding so far stays in e.out, and each further one is tried behind it: to encode
// the best one again would double the work at each level of a recursive type.
func (e *encoder) chooseBranch(n *node, v *document.Value, depth int) (err error) {
	isOptional := len(n.branches) == 2 && (n.branches[0].kind == kindNull || n.branches[1].kind == kindNull)
	outerLoss, wasChoosing := e.loss, e.isChoosing
	e.isChoosing = wasChoosing || !isOptional
	defer func() { e.isChoosing = wasChoosing }()
	hasPoint := v.Kind == document.Number && strings.ContainsAny(v.Text, ".eE")
	start, end, least, isFound := len(e.out), len(e.out), noLoss, false
	for i, b := range n.branches {
		if b.kind == kindNull && v.Kind != document.Null {
			continue
		}
		if v.Kind == document.Text && (b.kind == kindFloat || b.kind == kindDouble) {
			continue // without a type name, "NaN" is taken as a string, not as a float
		}
		e.out, e.loss = e.out[:end], noLoss
		e.appendLong(int64(i))
		if err = e.value(b, v, depth+1); errors.Is(err, document.ErrDataTooLarge) {
			return err
		} else if err != nil {
			e.steps += 10 // building the error is work too
			continue
		}
		if hasPoint && (b.kind == kindInt || b.kind == kindLong) {
			e.loss = lostForm // 1.0 fits an integer too. But if the union also has a float, the point says which of them is meant.
		}
		if isFound && e.loss >= least {
			continue
		}
		e.out = slices.Delete(e.out, start, end)
		end, least, isFound = len(e.out), e.loss, true
		if least == noLoss {
			break
		}
	}
	e.out, e.loss = e.out[:end], outerLoss
	switch {
	case isFound:
		e.noteLoss(least)
		return nil
	case isOptional && err != nil:
		return err
	}
	return document.Mismatchf("the value fits no branch of the union")
}

func (e *encoder) record(n *node, v *document.Value, depth int) error {
	inOrder := 0 // so many keys are those of the first fields, which spares their searches
	for i, key := range v.Keys {
		e.steps += 1 + len(key)/32
		if i == inOrder && i < len(n.fields) && key == n.fields[i].name {
			inOrder++
			continue
		}
		if _, ok := n.byName[key]; !ok {
			return document.Mismatchf("the record has no field %q", key)
		}
	}
	was := e.inDefault
	defer func() { e.inDefault = was }()
	for i := range n.fields {
		f := &n.fields[i]
		e.steps += len(f.name) / 32
		var given *document.Value
		if i < inOrder {
			given = &v.Items[i]
		} else {
			given = v.Get(f.name)
		}
		e.inDefault = was || given == nil
		if given == nil {
			given = f.initial
		}
		if given == nil {
			return document.Mismatchf("the field %q is missing", f.name)
		}
		if err := e.value(f.of, given, depth+1); err != nil {
			return document.InField(f.name, err)
		}
	}
	return nil
}

func (e *encoder) encodeItems(n *node, v *document.Value, depth int) error {
	if len(v.Items) > 0 {
		e.appendLong(int64(len(v.Items)))
	}
	for i := range v.Items {
		if n.kind == kindMap {
			e.steps += len(v.Keys[i]) / 32
			e.text(v.Keys[i])
		}
		if err := e.value(n.items, &v.Items[i], depth+1); err != nil {
			return document.InField(strconv.Itoa(i), err)
		}
	}
	e.appendLong(0)
	return nil
}
