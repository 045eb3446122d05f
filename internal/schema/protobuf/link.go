package protobuf

import (
	"fmt"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// member is a name within a scope. The scope of a top-level name is its package.
type member struct {
	scope *definition
	name  string
}

// extension is a field that extends a message.
type extension struct {
	*field
	fullName string
	extendee *typeName
}

// symbols holds the names of a schema, of its references and of the built-in files. If two files declare a name, the later
// one has it. It is immutable after link.
type symbols struct {
	root       *definition // the unnamed package
	packages   map[member]*definition
	packageOf  map[*file]*definition
	types      map[member]*definition
	extensions map[member]*extension
	files      map[string]*file
}

// nameFactor is what a byte of a full name takes from the budget. A normalized text and a descriptor repeat the full name at
// each use of a type, so they can be far longer than the schema.
const nameFactor = 6

// link resolves the names of types in files. Each file comes after those that it refers to.
//
// Like protoc, it prefers the types of the files that a file imports. Like Confluent's registry, it then takes any type of
// a reference or of a built-in file, so the name of a reference need not be the path of the import.
func link(builtIn, files []*file, budget *document.Budget) (*symbols, error) {
	t := &symbols{
		root: &definition{kind: kindPackage}, packages: map[member]*definition{}, packageOf: map[*file]*definition{},
		types: map[member]*definition{}, extensions: map[member]*extension{}, files: map[string]*file{},
	}
	for _, f := range builtIn {
		if err := t.declare(f, budget); err != nil {
			return nil, err
		}
	}
	visible := map[*file]bool{}
	for _, f := range files {
		if err := t.declare(f, budget); err != nil {
			return nil, err
		}
		clear(visible)
		t.addImports(visible, f, false)
		t.resolveTypes(f, visible)
	}
	for _, f := range files {
		t.resolveTypes(f, nil) // a reference may use a type of a later one without referring to it
	}
	return t, nil
}

// fullNamesSize returns the bytes of all full names in the normal form or the descriptor of f.
func (t *symbols) fullNamesSize(f *file) (size int) {
	f.eachTypeName(func(name *typeName, _ *definition) {
		if name.target != nil {
			size += name.target.fullNameSize()
		}
	})
	addOptions := func(options []*option, scope *definition) {
		for _, o := range options {
			if e := t.extensionOf(o, scope); e != nil {
				size += len(e.fullName)
			}
		}
	}
	f.body.walk(func(d *definition) {
		addOptions(d.options, d)
		var last *oneof
		for _, x := range d.fields {
			addOptions(x.options, d)
			if x.isMap() {
				size += d.fullNameSize()
			}
			if x.oneof != nil && x.oneof != last && !f.isDescriptor { // a descriptor has counted the full names of its options
				last = x.oneof
				addOptions(last.options, d)
			}
		}
		for _, e := range d.extends {
			for _, x := range e.fields {
				addOptions(x.options, d)
			}
		}
		for _, r := range d.extensionRanges {
			addOptions(r.options, d)
		}
	})
	for _, s := range f.services {
		addOptions(s.options, f.body)
		for _, m := range s.methods {
			addOptions(m.options, f.body)
		}
	}
	return size
}

func (t *symbols) declare(f *file, budget *document.Budget) (err error) {
	if strings.Count(f.pkg, ".") >= maxNesting || len(f.pkg) > maxNameBytes {
		return fmt.Errorf("%.200s: the name of the package has more than %d parts or %d bytes", f.name, maxNesting, maxNameBytes)
	}
	pkg := t.root
	for part := range strings.FieldsFuncSeq(f.pkg, func(c rune) bool { return c == '.' }) {
		key := member{pkg, part}
		if t.packages[key] == nil {
			t.packages[key] = &definition{kind: kindPackage, name: part, parent: pkg}
			err = budget.Spend(definitionBytes)
		}
		pkg = t.packages[key]
	}
	t.packageOf[f], t.files[f.name] = pkg, f
	f.body.walk(func(d *definition) {
		for _, inner := range d.types {
			t.types[member{t.scopeOf(d), inner.name}] = inner
		}
		for _, e := range d.extends {
			for _, x := range e.fields {
				if err = budget.Spend(fieldBytes + nameFactor*(d.fullNameSize()+len(x.name))); err != nil {
					return
				}
				name := strings.TrimPrefix(d.fullName()+"."+x.name, ".")
				t.extensions[member{t.scopeOf(d), x.name}] = &extension{field: x, fullName: name, extendee: &e.extendee}
			}
		}
	})
	return err
}

// scopeOf returns d, or the package if d is the body of a file.
func (t *symbols) scopeOf(d *definition) *definition {
	if d != nil && d.kind == kindFile {
		return t.packageOf[d.file]
	}
	return d
}

// addImports adds f and the files that it imports to a set, with the public imports of these.
func (t *symbols) addImports(set map[*file]bool, f *file, onlyPublic bool) {
	set[f] = true
	for _, i := range f.imports {
		if onlyPublic && i.modifier != "public" {
			continue
		}
		if imported := t.files[i.path]; imported != nil && !set[imported] {
			t.addImports(set, imported, true)
		}
	}
}

// eachTypeName calls visit for each use of a type, with the scope of that use.
func (f *file) eachTypeName(visit func(name *typeName, scope *definition)) {
	f.body.walk(func(d *definition) {
		if d.kind == kindEnum {
			return
		}
		for _, x := range d.fields {
			visit(&x.typ, d)
		}
		for _, e := range d.extends {
			visit(&e.extendee, d)
			for _, x := range e.fields {
				visit(&x.typ, d)
			}
		}
	})
	for _, s := range f.services {
		for _, m := range s.methods {
			visit(&m.input, f.body)
			visit(&m.output, f.body)
		}
	}
}

func (t *symbols) resolveTypes(f *file, visible map[*file]bool) {
	f.eachTypeName(func(name *typeName, scope *definition) {
		if !name.isMissing() {
			return
		}
		t.search(scope, name.name, func(key member) bool {
			found := t.types[key]
			if found != nil && (name.target == nil || visible[found.file]) {
				name.target = found
			}
			return found != nil && visible[found.file]
		})
	})
}

// search calls try with each member that a name can mean in a scope, the innermost first, until try returns true.
func (t *symbols) search(scope *definition, name string, try func(member) bool) {
	if strings.HasPrefix(name, ".") {
		scope, name = t.root, name[1:]
	}
	for scope = t.scopeOf(scope); scope != nil && !t.descend(scope, name, try); {
		scope = t.scopeOf(scope.parent)
	}
}

func (t *symbols) descend(scope *definition, name string, try func(member) bool) bool {
	first, rest, isDotted := strings.Cut(name, ".")
	key := member{scope, first}
	if !isDotted {
		return try(key)
	}
	if inner := t.types[key]; inner != nil && t.descend(inner, rest, try) {
		return true
	}
	inner := t.packages[key]
	return inner != nil && t.descend(inner, rest, try)
}

// findExtension returns nil if there is no such extension.
func (t *symbols) findExtension(scope *definition, name string) (found *extension) {
	t.search(scope, name, func(key member) bool { found = t.extensions[key]; return found != nil })
	return found
}

// extensionOf returns the declaration of a custom option. It returns nil for other options, and if there is none.
func (t *symbols) extensionOf(o *option, scope *definition) *extension {
	if !o.isExtension {
		return nil
	}
	return t.findExtension(scope, o.name)
}
