package apply

import (
	"maps"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/barnabas-broker/barnabas/internal/config"
	"go.yaml.in/yaml/v3"
)

// decoder fills the types of format.go from the nodes of one file. The library's own decoder is not used, because it quotes
// values in its errors and keeps no lines.
type decoder struct {
	file     string
	problems *Problems
	// nullIsAbsent makes a field without a value count as missing, as in Kubernetes.
	nullIsAbsent bool
	fields       map[reflect.Type]map[string]reflect.StructField // results of fieldsOf
}

// ignored is the type of a field that may have any value.
type ignored struct{}

func (d *decoder) at(n *yaml.Node) Position { return Position{d.file, n.Line} }

func (d *decoder) fail(n *yaml.Node, format string, args ...any) {
	d.problems.Add(d.at(n), format, args...)
}

// resolve returns the node that n stands for.
func resolve(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

// remainingBudget subtracts the size of n, with its aliases expanded, from a budget. The result is negative if n is larger than the
// budget, or contains itself. A node counts as 1, and so do 16 bytes of its text.
func remainingBudget(budget int, n *yaml.Node, depth int) int {
	const maxDepth = 20_000 // more than the parser accepts without aliases
	if depth > maxDepth {
		return -1
	}
	n = resolve(n)
	budget -= 1 + len(n.Value)/16
	for i := 0; i < len(n.Content) && budget >= 0; i++ {
		budget = remainingBudget(budget, n.Content[i], depth+1)
	}
	return budget
}

// pair is a key of a mapping and its value.
type pair struct{ key, value *yaml.Node }

// maxMergeDepth bounds a chain of merges, because each link copies the entries of the next.
const maxMergeDepth = 10

// pairs returns the entries of a mapping, followed by those that it merges with << and does not have itself.
func (d *decoder) pairs(n *yaml.Node, name string, depth int) (all []pair) {
	if n.Kind != yaml.MappingNode || depth > maxMergeDepth {
		d.fail(n, "%s must be a mapping", name)
		return nil
	}
	seen := map[string]bool{}
	var merged []*yaml.Node
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, value := resolve(n.Content[i]), resolve(n.Content[i+1])
		switch {
		case key.Kind != yaml.ScalarNode:
			d.fail(key, "%s has a key that is no text; a template must be rendered first", name)
		case key.ShortTag() == "!!merge" && value.Kind == yaml.SequenceNode:
			merged = append(merged, value.Content...)
		case key.ShortTag() == "!!merge":
			merged = append(merged, value)
		case seen[key.Value]:
			d.fail(key, "%s has this key twice", name)
		default:
			seen[key.Value] = true
			all = append(all, pair{key, value})
		}
	}
	for _, other := range merged {
		for _, p := range d.pairs(resolve(other), name, depth+1) {
			if !seen[p.key.Value] {
				seen[p.key.Value] = true
				all = append(all, p)
			}
		}
	}
	return all
}

// decode stores n in v. name and tag are those of the field.
func (d *decoder) decode(n *yaml.Node, v reflect.Value, name string, tag reflect.StructTag) {
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		d.decode(n, v.Elem(), name, tag)
	case reflect.Struct:
		d.decodeStruct(n, v, name)
	case reflect.Map:
		v.Set(reflect.ValueOf(d.values(n, name)))
	case reflect.Slice:
		if n.Kind != yaml.SequenceNode {
			d.fail(n, "%s must be a list", name)
			return
		}
		if len(n.Content) == 0 && tag.Get("min") != "" {
			d.fail(n, "%s must not be empty", name)
		}
		for i := 0; i < len(n.Content); i++ {
			v.Set(reflect.Append(v, reflect.Zero(v.Type().Elem())))
			d.decode(resolve(n.Content[i]), v.Index(i), "an entry of "+name, tag)
		}
	case reflect.String:
		allowed := tag.Get("enum")
		n = asText(n)
		switch {
		case allowed != "" && !slices.Contains(strings.Split(allowed, "|"), n.Value):
			d.fail(n, "%s must be one of %s", name, strings.ReplaceAll(allowed, "|", ", "))
		case (n.ShortTag() != "!!str" && n.ShortTag() != "!!timestamp") || n.Value == "":
			d.fail(n, "%s must be a text that is not empty", name)
		case len(n.Value) > maxNameBytes && tag.Get("long") == "":
			d.fail(n, "%s must have at most %d bytes", name, maxNameBytes)
		}
		v.SetString(n.Value)
	case reflect.Bool:
		if n.ShortTag() != "!!bool" {
			d.fail(n, "%s must be true or false", name)
		}
		v.SetBool(strings.EqualFold(n.Value, "true"))
	default:
		least, most := intRange(v.Type(), tag)
		number, err := strconv.ParseInt(n.Value, 10, 64)
		if n.ShortTag() != "!!int" || err != nil || number < least || number > most {
			d.fail(n, "%s must be a number from %d to %d", name, least, most)
		}
		v.SetInt(number)
	}
}

// asText returns a string node in place of the two other forms in which the library writes a string: it takes the text << for a merge,
// and encodes bytes that are not UTF-8 in base64.
func asText(n *yaml.Node) *yaml.Node {
	if tag := n.ShortTag(); n.Kind != yaml.ScalarNode || (tag != "!!merge" && tag != "!!binary") {
		return n
	}
	text := *n
	text.Tag = "!!str"
	if n.ShortTag() == "!!binary" && n.Decode(&text.Value) != nil {
		return n
	}
	return &text
}

// intRange returns the values that a field of an integer type may have.
func intRange(t reflect.Type, tag reflect.StructTag) (least, most int64) {
	least, _ = strconv.ParseInt(tag.Get("min"), 10, 64)
	most, err := strconv.ParseInt(tag.Get("max"), 10, 64)
	if err != nil {
		most = 1<<(t.Bits()-1) - 1
	}
	return least, most
}

// fieldsOf returns the fields of a struct that files may have, by their names there.
func fieldsOf(t reflect.Type) map[string]reflect.StructField {
	fields := map[string]reflect.StructField{}
	for _, f := range reflect.VisibleFields(t) {
		if name, _, _ := strings.Cut(f.Tag.Get("yaml"), ","); name != "" && name != "-" {
			fields[name] = f
		}
	}
	return fields
}

// mayBeNull reports whether a field may be written without a value, such as a list whose entries are all comments.
func mayBeNull(f reflect.StructField) bool {
	isSection := f.Type.Kind() == reflect.Map || (f.Type.Kind() == reflect.Slice && f.Type.Elem().Kind() == reflect.Struct)
	return isSection && f.Tag.Get("required") == ""
}

func (d *decoder) decodeStruct(n *yaml.Node, v reflect.Value, name string) {
	if v.Type() == reflect.TypeFor[ignored]() {
		return
	}
	isPassword := v.Type() == reflect.TypeFor[Password]()
	const passwordForm = "password must be {env: VARIABLE} or {file: PATH}; the password itself does not belong in this file"
	if isPassword && n.Kind != yaml.MappingNode {
		d.fail(n, passwordForm)
		return
	}
	if at := v.FieldByName("At"); at.IsValid() {
		at.Set(reflect.ValueOf(d.at(n)))
	}
	if d.fields[v.Type()] == nil {
		d.fields[v.Type()] = fieldsOf(v.Type())
	}
	fields := d.fields[v.Type()]
	var given []string
	for _, p := range d.pairs(n, name, 0) {
		f, known := fields[p.key.Value]
		switch {
		case !known && isPassword:
			d.fail(p.key, passwordForm)
		case !known:
			d.fail(p.key, "%s has %s", name, describeUnknown(p.key.Value, slices.Sorted(maps.Keys(fields))))
		case p.value.ShortTag() == "!!null" && (d.nullIsAbsent || mayBeNull(f)):
		default:
			given = append(given, p.key.Value)
			d.decode(p.value, v.FieldByIndex(f.Index), p.key.Value, f.Tag)
		}
	}
	var missing []string
	for key, f := range fields {
		if !slices.Contains(given, key) && f.Tag.Get("required") != "" {
			missing = append(missing, key)
		}
	}
	slices.Sort(missing)
	if len(missing) > 0 && n.Kind == yaml.MappingNode {
		d.fail(n, "%s needs %s", name, strings.Join(missing, " and "))
	}
}

// describeUnknown describes an unknown key. It quotes the key only if that is a single word: in "password:secret", which
// lacks a space, the password is part of the key.
func describeUnknown(key string, known []string) string {
	if strings.ContainsFunc(key, func(r rune) bool { return !unicode.IsLetter(r) && !strings.ContainsRune("._-", r) }) {
		return "an unknown field; it can have " + strings.Join(known, ", ")
	}
	for _, name := range known {
		if config.EditDistance(key, name, 3) < 3 {
			return "no field " + key + "; did you mean " + name + "?"
		}
	}
	return "no field " + key + "; it can have " + strings.Join(known, ", ")
}

// values decodes settings. A list becomes a value with commas.
func (d *decoder) values(n *yaml.Node, name string) Values {
	values := Values{}
	for _, p := range d.pairs(n, name, 0) {
		items := []*yaml.Node{p.value}
		if p.value.Kind == yaml.SequenceNode {
			items = p.value.Content
		}
		var texts []string
		for i := 0; i < len(items); i++ {
			item := resolve(items[i])
			if item.Kind != yaml.ScalarNode || item.ShortTag() == "!!null" {
				d.fail(p.key, "each key of %s needs a text, a number or a list of them", name)
			}
			texts = append(texts, scalarText(asText(item)))
		}
		values[p.key.Value] = Value{strings.Join(texts, ","), d.at(p.key)}
	}
	return values
}

// scalarText returns a value as brokers read it. Helm writes large integers as 6.048e+08.
func scalarText(n *yaml.Node) string {
	if n.ShortTag() == "!!float" && strings.ContainsAny(n.Value, "eE") {
		if f, err := strconv.ParseFloat(n.Value, 64); err == nil && f == math.Trunc(f) && math.Abs(f) < 1<<53 {
			return strconv.FormatInt(int64(f), 10)
		}
	}
	return n.Value
}
