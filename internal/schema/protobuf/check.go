package protobuf

import (
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// checker finds the first mistake in a linked file.
type checker struct {
	symbols *symbols
	names   []string // reused for each message
	err     error
}

// checkFile applies the rules for a new schema. It rejects what makes data ambiguous or unreadable. It accepts what only
// code generators mind, as Confluent's registry does: equal names of values in two enums, a first value that is not 0, and
// equal JSON names.
func checkFile(f *file, t *symbols) error {
	c := checker{symbols: t}
	c.checkTypeNames(f)
	f.body.walk(c.checkDefinition)
	return c.err
}

func (c *checker) checkTypeNames(f *file) {
	f.eachTypeName(func(name *typeName, scope *definition) {
		if name.isMissing() {
			c.fail(scope, "the type %s is not in the schema or in its references", name.name)
		}
	})
}

func (c *checker) fail(in *definition, format string, names ...string) {
	if c.err != nil {
		return
	}
	var args []any
	for _, name := range names {
		args = append(args, document.Truncate(name))
	}
	c.err = fmt.Errorf(format, args...)
	if in.kind != kindFile {
		c.err = fmt.Errorf("%.300s: %w", in.fullName(), c.err)
	}
}

func isIdentifier(name string) bool {
	for i := range len(name) {
		if !isIdentifierByte(name[i]) {
			return false
		}
	}
	return name != "" && (name[0] < '0' || name[0] > '9')
}

func (c *checker) checkName(in *definition, name string) {
	if !isIdentifier(name) {
		c.fail(in, "%q is not a valid name", name)
	}
}

func (c *checker) checkDefinition(d *definition) {
	for _, inner := range d.types {
		c.checkName(d, inner.name)
		if c.symbols.types[member{c.symbols.scopeOf(d), inner.name}] != inner {
			c.fail(d, "two types have the name %s", inner.name)
		}
	}
	for _, e := range d.extends {
		for _, f := range e.fields {
			c.checkName(d, f.name)
			c.checkField(d, f)
		}
	}
	if d.kind == kindEnum && len(d.fields) == 0 {
		c.fail(d, "the enum has no value")
	}
	c.names = slices.Grow(c.names[:0], len(d.fields))
	for i, f := range d.byNumber {
		c.checkName(d, f.name)
		c.names = append(c.names, f.name)
		if d.kind == kindEnum {
			continue
		}
		c.checkField(d, f)
		if i > 0 && d.byNumber[i-1].number == f.number {
			c.fail(d, "the fields %s and %s have the same number", d.byNumber[i-1].name, f.name)
		}
	}
	slices.SortFunc(c.names, strings.Compare)
	for i := 1; i < len(c.names); i++ {
		if c.names[i] == c.names[i-1] {
			c.fail(d, "the name %s is used twice", c.names[i])
		}
	}
	for _, r := range d.reserved {
		if i, _ := d.searchNumber(r.first); i < len(d.byNumber) && d.byNumber[i].number <= r.last {
			c.fail(d, "%s has a reserved number", d.byNumber[i].name)
		}
	}
}

func (c *checker) checkField(in *definition, f *field) {
	switch {
	case f.number < 1 || f.number > maxFieldNumber:
		c.fail(in, "the number of the field %s is not between 1 and 536870911", f.name)
	case f.isMap() && !isKeyType(f.keyType):
		c.fail(in, "the keys of the map %s cannot have the type %s", f.name, f.keyType)
	case f.label == required && in.file.syntax == proto3:
		c.fail(in, "the field %s is required, which proto3 does not allow", f.name)
	}
}
