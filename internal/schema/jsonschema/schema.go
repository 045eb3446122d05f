package jsonschema

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// Schema is a parsed JSON Schema.
type Schema struct {
	document document.Value
	root     *node
	maxBytes int // of its options
}

// Text returns the schema without white space. If normalize is true, the members of objects are in the order of their
// keys.
func (s *Schema) Text(normalize bool) string { return s.document.Compact(normalize) }

// typeSet is a set of JSON types. A schema that accepts numbers also accepts integers.
type typeSet uint8

const (
	typeNull typeSet = 1 << iota
	typeBoolean
	typeInteger
	typeNumber
	typeString
	typeArray
	typeObject
	allTypes = 1<<iota - 1
)

var typesByName = map[string]typeSet{"null": typeNull, "boolean": typeBoolean, "integer": typeInteger, "number": typeInteger | typeNumber,
	"string": typeString, "array": typeArray, "object": typeObject}

// node is one schema: a set of conditions that a value has to meet. A missing condition is nil, and a nil *node accepts
// every value.
type node struct {
	never           bool // the schema is the literal false, which accepts no value
	hasDefault      bool
	isOnlyReference bool // the one schema in the field all is its only condition

	format document.LogicalType // no condition

	types     typeSet         // never empty
	enum      map[string]bool // the values that enum or const allows, as JSON with sorted keys
	enumTypes typeSet         // the types of the values in enum

	all      []*node // allOf and $ref
	any, one []*node
	not      *node

	maximum, minimum, above, below, multipleOf *float64 // below is exclusiveMaximum, above exclusiveMinimum
	maxLength, minLength                       *float64
	pattern                                    *string

	maxItems, minItems *float64
	uniqueItems        bool
	tuple              []*node // schemas of the first items
	items              *node   // schema of the remaining items

	maxProperties, minProperties *float64
	required                     []string
	properties                   map[string]*node
	patterns                     map[string]*node // patternProperties
	propertyNames, patternNames  []string         // the sorted keys of properties and of patterns
	additional                   *node            // additionalProperties
	names                        *node

	more *rareKeywords // nil if there are none
}

// rareKeywords holds the conditions that few schemas have.
type rareKeywords struct {
	when, then, otherwise    *node
	contains                 *node
	minContains, maxContains *float64
	dependents               []dependentSchema
	unevaluated              [2]*node // by memberKind; see rewriteUnevaluated
	address                  string   // the node stands for the schema at this address, which is not loaded
}

// dependentSchema is a schema that an object must match if it has a certain property.
type dependentSchema struct {
	property string
	schema   *node
}

var noRareKeywords rareKeywords

// rare returns n.more, or empty keywords that must not be changed.
func (n *node) rare() *rareKeywords { return cmp.Or(n.more, &noRareKeywords) }

// The memory of a node, of a name or value in a map, and of a resolved URI without its text, in bytes.
const nodeBytes, entryBytes, uriBytes = 480, 64, 500

// maxURIBytes limits the length of a URI in a schema. A URI is resolved against the enclosing ones, so even a short schema
// could produce many long URIs.
const maxURIBytes = 1000

// parser reads one schema with its imports.
type parser struct {
	root      location
	nodes     map[*document.Value]*node
	byID      map[string]location // by URI without its fragment
	anchors   map[anchor]location
	imports   map[string]location // by name
	siblings  bool                // keywords next to $ref apply too, as they do since draft 2019-09
	idKeyword string
	isLenient bool // see document.Options

	unevaluated []*node // the schemas that have unevaluatedItems or unevaluatedProperties

	budget *document.Budget
	unread []location // schemas whose nodes are still empty; a list, because references can nest deeper than a stack should
}

// location is a part of a document, together with the base URI against which its references are resolved.
type location struct {
	v    *document.Value
	base *base
}

type base struct {
	url     *url.URL
	address string // the URL as a string, without its fragment

	owner *document.Value // the schema whose $id this is; nil for the name of a document
	outer *base           // the base around owner
}

func baseOf(u *url.URL) *base {
	address, _ := splitFragment(u)
	return &base{url: u, address: address}
}

type anchor struct {
	address string // without fragment
	name    string
}

// Parse is ParseWith for a new schema under the default limit.
func Parse(text string, imports ...document.Import) (*Schema, error) {
	return ParseWith(document.Options{}, text, imports...)
}

// ParseWith reads a schema. It can refer to the imports by their names, and these to each other. Lenient reading
// ignores keywords whose values make no sense, and keeps references that lead nowhere as addresses.
func ParseWith(options document.Options, text string, imports ...document.Import) (*Schema, error) {
	p, err := newParser(options, text, imports)
	if err != nil {
		return nil, err
	}
	n, err := p.nodeAt(p.root)
	for err == nil && len(p.unread) > 0 {
		next := p.unread[len(p.unread)-1]
		p.unread = p.unread[:len(p.unread)-1]
		err = p.read(next)
	}
	if err == nil {
		err = p.finishUnevaluated()
	}
	if err != nil {
		return nil, err
	}
	return &Schema{document: *p.root.v, root: n, maxBytes: options.Limit()}, nil
}

// newParser reads the JSON of a schema and of its imports, and indexes their identifiers.
func newParser(options document.Options, text string, imports []document.Import) (*parser, error) {
	if err := options.CheckSize(text, imports); err != nil {
		return nil, err
	}
	budget := options.NewBudget()
	v, err := document.Parse(text, budget)
	if err != nil {
		return nil, err
	}
	p := &parser{budget: budget, nodes: map[*document.Value]*node{}, byID: map[string]location{},
		anchors: map[anchor]location{}, imports: map[string]location{}, idKeyword: "$id", isLenient: options.Lenient}
	if dialect := v.Get("$schema"); dialect != nil && dialect.Kind == document.Text {
		p.siblings = !strings.Contains(dialect.Text, "/draft-0")
		if strings.Contains(dialect.Text, "/draft-04") {
			p.idKeyword = "id"
		}
	}
	for _, i := range imports {
		imported, err := document.Parse(i.Text, budget)
		if err != nil {
			return nil, fmt.Errorf("%.200s: %w", i.Name, err)
		}
		u, err := p.resolve(&url.URL{}, i.Name)
		if err != nil && p.forgives(err) {
			u = &url.URL{Opaque: i.Name}
		} else if err != nil {
			return nil, err
		}
		l := location{&imported, baseOf(u)}
		p.imports[i.Name] = l
		if err := p.indexIdentifiers(l); err != nil {
			return nil, fmt.Errorf("%.200s: %w", i.Name, err)
		}
	}
	p.root = location{&v, baseOf(&url.URL{})}
	p.byID[""] = p.root
	if err := p.indexIdentifiers(p.root); err != nil {
		return nil, err
	}
	return p, nil
}

// finishUnevaluated runs when all nodes are filled. Before draft 2019-09 the keywords have no defined meaning, and validators
// differ. They are not rewritten then, so that no comparison relies on them.
func (p *parser) finishUnevaluated() error {
	if !p.siblings {
		return nil
	}
	for _, n := range p.unevaluated {
		for kind := range unevaluatedKeywords {
			if err := p.rewriteUnevaluated(n, memberKind(kind)); err != nil {
				return err
			}
		}
	}
	return nil
}

// forgives reports whether lenient reading goes on after an error.
func (p *parser) forgives(err error) bool {
	return p.isLenient && !errors.Is(err, document.ErrTooDense)
}

// subschemaLocation returns the location of a subschema. If the subschema has an $id, that becomes its base URI.
func (p *parser) subschemaLocation(v *document.Value, around *base) (location, error) {
	id := v.Get(p.idKeyword)
	if id == nil || around.owner == v || id.Kind != document.Text || strings.HasPrefix(id.Text, "#") {
		return location{v, around}, nil
	}
	own, err := p.resolve(around.url, id.Text)
	if err != nil && p.forgives(err) {
		return location{v, around}, nil
	}
	if err != nil {
		return location{}, err
	}
	inner := baseOf(own)
	inner.owner, inner.outer = v, around
	return location{v: v, base: inner}, nil
}

func (p *parser) resolve(base *url.URL, reference string) (*url.URL, error) {
	if err := p.budget.Spend(uriBytes + 4*(len(reference)+len(base.Path)+len(base.Host)+len(base.Opaque)+len(base.RawQuery))); err != nil {
		return nil, err
	}
	if len(reference) <= maxURIBytes {
		if u, err := url.Parse(reference); err == nil {
			if u = base.ResolveReference(u); len(u.Path)+len(u.Host)+len(u.Opaque) <= maxURIBytes {
				return u, nil
			}
		}
	}
	return nil, fmt.Errorf("%.200q is not a valid URI", reference)
}

// splitFragment returns an address without its fragment, and the fragment.
func splitFragment(u *url.URL) (address, fragment string) {
	plain := *u
	plain.Fragment, plain.RawFragment = "", ""
	return plain.String(), u.Fragment
}

// indexIdentifiers records the identifiers of all schemas in a document. It treats every object as a schema. That does no harm, because
// nothing refers to an identifier in an object that is not a schema.
func (p *parser) indexIdentifiers(l location) error {
	l, err := p.subschemaLocation(l.v, l.base)
	if err != nil {
		return err
	}
	address := l.base.address
	if _, known := p.byID[address]; !known {
		p.byID[address] = l
	}
	for _, keyword := range []string{"$anchor", "$dynamicAnchor", p.idKeyword} {
		if name := l.v.Get(keyword); name != nil && name.Kind == document.Text && (keyword != p.idKeyword || strings.HasPrefix(name.Text, "#")) {
			p.anchors[anchor{address, strings.TrimPrefix(name.Text, "#")}] = l
		}
	}
	for i := range l.v.Items {
		if item := &l.v.Items[i]; item.Kind == document.Object || item.Kind == document.Array {
			if err := p.indexIdentifiers(location{item, l.base}); err != nil {
				return err
			}
		}
	}
	return nil
}

// target returns what a reference in the schema at from refers to. The location is empty for an address at json-schema.org.
func (p *parser) target(from location, reference string) (location, error) {
	// Before draft 2019-09, an $id beside $ref does not change the base. Many schemas assume that it does, so both are tried.
	ignoresID := !p.siblings && from.base.owner == from.v && !strings.HasPrefix(reference, "#")
	if ignoresID {
		if l, known, err := p.find(from.base.outer, reference); err == nil && known {
			return l, nil
		}
	}
	l, known, err := p.find(from.base, reference)
	if err == nil && !known {
		err = fmt.Errorf("the schema refers to %.200q, which is neither in it nor in its references", reference)
	}
	return l, err
}

// find returns the target of a reference. A meta-schema at json-schema.org is known, but has no location.
func (p *parser) find(from *base, reference string) (l location, known bool, err error) {
	name, fragment, _ := strings.Cut(reference, "#")
	l, known = p.imports[name]
	if name == "" {
		l, known = p.byID[from.address]
	}
	if !known {
		u, err := p.resolve(from.url, reference)
		if err != nil {
			return l, false, err
		}
		var address string
		address, fragment = splitFragment(u)
		if l, known = p.byID[address]; !known {
			if l, known = p.imports[address]; !known {
				return l, u.Host == "json-schema.org", nil
			}
		}
	} else if fragment, err = url.PathUnescape(fragment); err != nil {
		return l, false, fmt.Errorf("%.200q is not a valid URI", reference)
	}
	if fragment == "" {
		return l, true, nil
	}
	if !strings.HasPrefix(fragment, "/") {
		l, known = p.anchors[anchor{l.base.address, fragment}]
		return l, known, nil
	}
	for token := range strings.SplitSeq(fragment[1:], "/") {
		token = strings.ReplaceAll(strings.ReplaceAll(token, "~1", "/"), "~0", "~")
		next := l.v.Get(token)
		if i, err := strconv.Atoi(token); err == nil && l.v.Kind == document.Array && i >= 0 && i < len(l.v.Items) {
			next = &l.v.Items[i]
		}
		if next == nil {
			return l, false, nil
		}
		if l, err = p.subschemaLocation(next, l.base); err != nil {
			return l, false, err
		}
	}
	return l, true, nil
}

// nodeAt returns the node of the schema at a location. A new node is filled later; see parser.unread.
func (p *parser) nodeAt(l location) (*node, error) {
	switch {
	case l.v.Kind == document.Boolean && l.v.Text == "false":
		return nothing, nil
	case l.v.Kind == document.Boolean, l.v.Kind == document.Object && len(l.v.Keys) == 0:
		return anything, nil
	case l.v.Kind != document.Object && p.isLenient:
		return anything, nil
	case l.v.Kind != document.Object:
		return nil, fmt.Errorf("a schema must be an object or a boolean, not %.100s", l.v.Text)
	}
	n := p.nodes[l.v]
	if n != nil {
		return n, nil
	}
	n = &node{types: allTypes}
	p.nodes[l.v], p.unread = n, append(p.unread, l)
	return n, p.budget.Spend(nodeBytes)
}

// read fills the node of the schema at a location.
func (p *parser) read(l location) error {
	n := p.nodes[l.v]
	l, err := p.subschemaLocation(l.v, l.base)
	if err != nil {
		return err
	}
	if format := l.v.Get("format"); format != nil {
		n.format = meaningsByFormat[format.Text]
	}
	k := keywordReader{p: p, l: l}
	if reference := k.text("$ref"); reference != nil {
		n.all = append(n.all, k.reference(*reference))
		if n.isOnlyReference = !p.siblings || len(l.v.Keys) == 1; n.isOnlyReference {
			return k.err
		}
	}
	for _, keyword := range []string{"$recursiveRef", "$dynamicRef"} {
		if reference := k.text(keyword); reference != nil {
			n.all = append(n.all, k.reference(*reference))
		}
	}
	k.readScalarKeywords(n)
	k.readStructure(n)
	k.readRareKeywords(n)
	return k.err
}
