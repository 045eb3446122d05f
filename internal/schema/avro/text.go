package avro

import (
	"bytes"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// Text returns the schema in a canonical form: without white space, and with its attributes in the order in which Avro's
// own library writes them. Registries compare schemas by this text. If normalize is true, aliases, the members of
// defaults and the properties that Avro does not define are sorted too, as Confluent's registry does.
func (s *Schema) Text(normalize bool) string {
	w := textWriter{normalize: normalize, written: map[*node]bool{}}
	w.write(s.root, "")
	return w.b.String()
}

// ResolvedText is like Text, but it writes out the types that the schema has from its imports, so that it needs none.
func (s *Schema) ResolvedText(normalize bool) string {
	w := textWriter{normalize: normalize, resolve: true, written: map[*node]bool{}}
	w.write(s.root, "")
	return w.b.String()
}

// FieldNames returns the names of the fields if the schema is a record.
func (s *Schema) FieldNames() (names []string) {
	for i := range s.root.fields {
		names = append(names, s.root.fields[i].name)
	}
	return names
}

type textWriter struct {
	resolve   bool // write imported types like the others
	b         bytes.Buffer
	normalize bool
	written   map[*node]bool // named types that were written; after that, their name is enough
}

// write writes a type. space is the enclosing namespace.
func (w *textWriter) write(n *node, space string) {
	if n.kind.isNamed() {
		w.writeNamed(n, space)
		return
	}
	switch n.kind {
	case kindUnion:
		w.b.WriteByte('[')
		for i, b := range n.branches {
			w.writeComma(i)
			w.write(b, space)
		}
		w.b.WriteByte(']')
		return
	case kindArray:
		w.b.WriteString(`{"type":"array","items":`)
		w.write(n.items, space)
	case kindMap:
		w.b.WriteString(`{"type":"map","values":`)
		w.write(n.items, space)
	default:
		if len(n.props) == 0 {
			w.text(n.kind.String())
			return
		}
		w.b.WriteString(`{"type":`)
		w.text(n.kind.String())
	}
	w.writeProperties(n.props)
	w.b.WriteByte('}')
}

func (w *textWriter) writeNamed(n *node, space string) {
	if w.written[n] || (n.imported && !w.resolve) {
		w.text(n.relativeTo(space))
		return
	}
	w.written[n] = true
	w.b.WriteString(`{"type":`)
	if n.isError {
		w.text("error")
	} else {
		w.text(n.kind.String())
	}
	w.writeAttribute("name", n.local)
	if n.space != space {
		w.writeAttribute("namespace", n.space)
	}
	if n.doc != nil && (*n.doc != "" || !w.normalize) {
		w.writeAttribute("doc", *n.doc)
	}
	switch n.kind {
	case kindRecord:
		w.b.WriteString(`,"fields":[`)
		for i := range n.fields {
			w.writeComma(i)
			w.writeField(&n.fields[i], n.space)
		}
		w.b.WriteByte(']')
	case kindEnum:
		w.writeNames("symbols", n.symbols)
		if n.defaultSymbol != nil {
			w.writeAttribute("default", *n.defaultSymbol)
		}
	case kindFixed:
		w.b.WriteString(`,"size":` + strconv.FormatInt(n.size, 10))
	}
	w.writeProperties(n.props)
	if len(n.aliases) > 0 {
		aliases := make([]string, len(n.aliases))
		for i, a := range n.aliases {
			aliases[i] = a.relativeTo(n.space)
		}
		w.writeAliases(aliases)
	}
	w.b.WriteByte('}')
}

// relativeTo returns the text by which a type is referred to from within a namespace.
func (n name) relativeTo(space string) string {
	if _, primitive := primitives[n.local]; n.space == space && !primitive {
		return n.local
	}
	return n.String()
}

func (w *textWriter) writeField(f *field, space string) {
	w.b.WriteString(`{"name":`)
	w.text(f.name)
	w.b.WriteString(`,"type":`)
	w.write(f.of, space)
	if f.doc != nil {
		w.writeAttribute("doc", *f.doc)
	}
	if f.initial != nil {
		w.b.WriteString(`,"default":`)
		if w.normalize && f.initial.Kind == document.Number && (f.of.kind == kindFloat || f.of.kind == kindDouble) {
			w.b.WriteString(withFraction(f.initial.Text))
		} else {
			w.value(f.initial)
		}
	}
	if f.order != "" {
		w.writeAttribute("order", f.order)
	}
	if len(f.aliases) > 0 {
		w.writeAliases(f.aliases)
	}
	w.writeProperties(f.props)
	w.b.WriteByte('}')
}

func (w *textWriter) writeProperties(props []property) {
	if w.normalize {
		props = slices.Clone(props)
		slices.SortFunc(props, func(a, b property) int { return strings.Compare(a.key, b.key) })
	}
	for i := range props {
		w.b.WriteByte(',')
		w.text(props[i].key)
		w.b.WriteByte(':')
		w.value(&props[i].v)
	}
}

func (w *textWriter) writeAttribute(name, text string) {
	w.b.WriteString(`,"` + name + `":`)
	w.text(text)
}

func (w *textWriter) writeAliases(aliases []string) {
	if w.normalize {
		aliases = slices.Clone(aliases)
		slices.Sort(aliases)
		aliases = slices.Compact(aliases)
	}
	w.writeNames("aliases", aliases)
}

func (w *textWriter) writeNames(attribute string, names []string) {
	w.b.WriteString(`,"` + attribute + `":[`)
	for i, name := range names {
		w.writeComma(i)
		w.text(name)
	}
	w.b.WriteByte(']')
}

func (w *textWriter) writeComma(i int) {
	if i > 0 {
		w.b.WriteByte(',')
	}
}

func (w *textWriter) text(s string) { document.AppendText(&w.b, s) }

func (w *textWriter) value(v *document.Value) { v.AppendTo(&w.b, w.normalize) }
