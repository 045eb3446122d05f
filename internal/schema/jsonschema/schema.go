package jsonschema

import (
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
	never      bool // the schema is the literal false, which accepts no value
	hasDefault bool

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

	others map[string]*document.Value // conditions that are only compared by their text
	// more holds the keywords of the map above, parsed for a Validator. It is nil if there are none, and always nil in a
	// Schema.
	more *validationOnlyKeywords
}

// otherKeywords are the keywords that are stored in node.others.
var otherKeywords = []string{"if", "then", "else", "contains", "minContains", "maxContains", "dependencies", "dependentRequired", "dependentSchemas",
	"unevaluatedItems", "unevaluatedProperties"}

// maxNodes limits the number of subschemas in a schema and in the schemas that it refers to.
const maxNodes = 6000

// maxURIBytes limits the length of a URI in a schema. A URI is resolved against the enclosing ones, so even a short schema
// could produce many long URIs.
const maxURIBytes = 1000

// maxValueBytes limits the total length of all enum and const values. A $ref can point into such a value and turn a part of
// it into a schema with its own enum, so the total can be many times the length of the schema's text.
const maxValueBytes = 4 * document.MaxTextBytes

// parser reads one schema with its imports.
type parser struct {
	nodes     map[*document.Value]*node
	byID      map[string]location // by URI without its fragment
	anchors   map[anchor]location
	imports   map[string]location // by name
	siblings  bool                // keywords next to $ref apply too, as they do since draft 2019-09
	idKeyword string
	forData   bool // the schema is read for a Validator

	valueBytes int // total size of all enum and const values; see maxValueBytes
}

// location is a part of a document, together with the base URI against which its references are resolved.
type location struct {
	v    *document.Value
	base *base
}

type base struct {
	url     *url.URL
	address string // the URL as a string, without its fragment
}

func baseOf(u *url.URL) *base {
	address, _ := splitFragment(u)
	return &base{u, address}
}

type anchor struct {
	address string // without fragment
	name    string
}

// Parse reads a schema. It can refer to the imports by their names, and these to each other.
func Parse(text string, imports ...document.Import) (*Schema, error) {
	return parse(text, imports, false)
}

func parse(text string, imports []document.Import, forData bool) (*Schema, error) {
	var documents document.Parser
	v, err := documents.Parse(text)
	if err != nil {
		return nil, err
	}
	p := parser{nodes: map[*document.Value]*node{}, byID: map[string]location{}, anchors: map[anchor]location{}, imports: map[string]location{}, idKeyword: "$id", forData: forData}
	if dialect := v.Get("$schema"); dialect != nil && dialect.Kind == document.Text {
		p.siblings = !strings.Contains(dialect.Text, "/draft-0")
		if strings.Contains(dialect.Text, "/draft-04") {
			p.idKeyword = "id"
		}
	}
	for _, i := range imports {
		imported, err := documents.Parse(i.Text)
		if err != nil {
			return nil, fmt.Errorf("%.200s: %w", i.Name, err)
		}
		u, err := resolve(&url.URL{}, i.Name)
		if err != nil {
			return nil, err
		}
		l := location{&imported, baseOf(u)}
		p.imports[i.Name] = l
		if err := p.indexIdentifiers(l); err != nil {
			return nil, fmt.Errorf("%.200s: %w", i.Name, err)
		}
	}
	root := location{&v, baseOf(&url.URL{})}
	p.byID[""] = root
	if err := p.indexIdentifiers(root); err != nil {
		return nil, err
	}
	n, err := p.parse(root)
	if err != nil {
		return nil, err
	}
	return &Schema{v, n}, nil
}

// subschemaLocation returns the location of a subschema. If the subschema has an $id, that becomes its base URI.
func (p *parser) subschemaLocation(v *document.Value, around *base) (location, error) {
	id := v.Get(p.idKeyword)
	if id == nil || id.Kind != document.Text || strings.HasPrefix(id.Text, "#") {
		return location{v, around}, nil
	}
	own, err := resolve(around.url, id.Text)
	if err != nil {
		return location{}, err
	}
	return location{v, baseOf(own)}, nil
}

func resolve(base *url.URL, reference string) (*url.URL, error) {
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

// find returns the target of a reference. A reference to a meta-schema at json-schema.org is treated as a schema that
// accepts everything.
func (p *parser) find(from *base, reference string) (l location, known bool, err error) {
	name, fragment, _ := strings.Cut(reference, "#")
	l, known = p.imports[name]
	if !known || name == "" {
		u, err := resolve(from.url, reference)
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

// parse reads a schema that is at a location.
func (p *parser) parse(l location) (*node, error) {
	if n := p.nodes[l.v]; n != nil {
		return n, nil
	}
	if len(p.nodes) == maxNodes {
		return nil, fmt.Errorf("the schema has more than %d subschemas", maxNodes)
	}
	n := &node{types: allTypes}
	p.nodes[l.v] = n
	switch l.v.Kind {
	case document.Boolean:
		n.never = l.v.Text == "false"
		return n, nil
	case document.Object:
	default:
		return nil, fmt.Errorf("a schema must be an object or a boolean, not %.100s", l.v.Text)
	}
	l, err := p.subschemaLocation(l.v, l.base)
	if err != nil {
		return nil, err
	}
	k := keywordReader{p: p, l: l}
	if reference := k.text("$ref"); reference != nil {
		n.all = append(n.all, k.reference(*reference))
		if !p.siblings {
			return n, k.err
		}
	}
	for _, keyword := range []string{"$recursiveRef", "$dynamicRef"} {
		if reference := k.text(keyword); reference != nil {
			n.all = append(n.all, k.reference(*reference))
		}
	}
	k.readScalarKeywords(n)
	k.readStructure(n)
	if p.forData && n.others != nil {
		n.more = k.readValidationOnlyKeywords()
	}
	return n, k.err
}
