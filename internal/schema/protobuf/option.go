package protobuf

import (
	"math"
	"slices"
	"strconv"
	"strings"
)

type valueKind uint8

const (
	valueWord valueKind = iota // a number, a boolean or a value of an enum
	valueString
	valueMessage
	valueList
)

// option is an option, a field in the value of an option, or an item of a list. An option need not be declared: Confluent's
// registry does not ask for that, and its converters rely on it.
//
// Values have one form however they were written: numbers are decimal, and the fields of a message are as mergeFields
// returns them.
type option struct {
	name        string // "" in a list
	isExtension bool   // the name is in brackets
	isPath      bool   // a message with one field that was written as in (a).b = 1
	isSingular  bool   // a message that is known not to be repeated, so that several values are its pieces
	kind        valueKind
	text        string
	items       []*option
}

// is reports whether o is the standard option with that name.
func (o *option) is(name string) bool { return !o.isExtension && o.name == name }

func (o *option) isScalar() bool { return o.kind == valueWord || o.kind == valueString }

// optionText returns the value of a standard option of a scalar type.
func optionText(options []*option, name string) (text string, found bool) {
	for _, o := range options {
		if o.is(name) && o.isScalar() {
			return o.text, true
		}
	}
	return "", false
}

// feature returns the value that options give to a feature of editions, or "".
func feature(options []*option, name string) string {
	for _, o := range options {
		if o.is("features") {
			if value, ok := optionText(o.items, name); ok {
				return value
			}
		}
	}
	return ""
}

func (p *parser) parseOptionStatement(options *[]*option) {
	*options = append(*options, p.parseOption())
	p.expect(";")
}

// parseOptionList reads options in square brackets, if there are any.
func (p *parser) parseOptionList() (options []*option) {
	if !p.accept("[") {
		return nil
	}
	for p.until("]") {
		options = append(options, p.parseOption())
		p.accept(",")
	}
	return options
}

// parseOption reads "name = value". A name of several parts becomes nested messages.
func (p *parser) parseOption() *option {
	defer func(depth int) { p.depth = depth }(p.depth)
	var first, last *option
	add := func(name string, isExtension bool) {
		p.enter()
		o := p.newOption(name, isExtension)
		if last == nil {
			first = o
		} else {
			last.kind, last.items = valueMessage, []*option{o}
			last.isPath, last.isSingular = true, true
		}
		last = o
	}
	for p.err == nil && (last == nil || !p.accept("=")) {
		if p.accept("(") {
			add(p.dottedName(p.word("the name of an option")), true)
			p.expect(")")
			continue
		}
		for part := range strings.SplitSeq(p.word(`the name of an option or "="`), ".") {
			if part != "" && p.err == nil {
				add(part, false)
			}
		}
	}
	if p.err != nil {
		return new(option)
	}
	p.parseValue(last)
	return first
}

func (p *parser) newOption(name string, isExtension bool) *option {
	p.spend(optionBytes)
	return &option{name: name, isExtension: isExtension}
}

func (p *parser) parseValue(o *option) {
	switch {
	case p.kind == tokenString:
		o.kind, o.text = valueString, p.stringValue()
	case p.accept("{"):
		p.parseMessageValue(o, "}")
	case p.accept("<"):
		p.parseMessageValue(o, ">")
	case p.accept("["):
		p.enter()
		for o.kind = valueList; p.until("]"); p.accept(",") {
			item := p.newOption("", false)
			p.parseValue(item)
			if item.kind == valueList {
				p.fail("a list cannot contain a list")
			}
			o.items = append(o.items, item)
		}
		p.leave()
	default:
		o.text = canonicalNumber(p.signedWord("a value"))
	}
}

func (p *parser) parseMessageValue(o *option, closing string) {
	p.enter()
	defer p.leave()
	for o.kind = valueMessage; p.until(closing); {
		item := p.newOption("", p.accept("["))
		item.name = p.word("the name of a field")
		if item.isExtension {
			item.name = strings.TrimPrefix(p.dottedName(item.name), ".")
			if p.accept("/") { // the type of an Any
				item.name += "/" + p.word("a type")
			}
			p.expect("]")
		}
		p.accept(":")
		p.parseValue(item)
		o.items = append(o.items, item)
		_ = p.accept(",") || p.accept(";")
	}
	o.items = mergeFields(o.items)
}

// canonicalNumber returns one spelling for each number. It returns other words unchanged.
func canonicalNumber(word string) string {
	digits := strings.TrimLeft(word, "+-.")
	if digits == "" || digits[0] < '0' || digits[0] > '9' {
		return word
	}
	isDecimal := !strings.ContainsFunc(word, func(c rune) bool { return c < '0' || c > '9' })
	if isDecimal && (word[0] != '0' || word == "0") {
		return word
	}
	if n, err := strconv.ParseInt(word, 0, 64); err == nil {
		return strconv.FormatInt(n, 10)
	}
	if n, err := strconv.ParseUint(word, 0, 64); err == nil {
		return strconv.FormatUint(n, 10)
	}
	if x, err := strconv.ParseFloat(strings.TrimRight(word, "fF"), 64); err == nil {
		return formatFloat(x, 64)
	}
	return word
}

func formatFloat(x float64, bits int) string {
	switch {
	case math.IsNaN(x) || math.IsInf(x, 0):
		return strings.ToLower(strings.TrimPrefix(strconv.FormatFloat(x, 'g', -1, bits), "+"))
	case x == math.Trunc(x) && math.Abs(x) < 1e15:
		return strconv.FormatInt(int64(x), 10)
	}
	return strconv.FormatFloat(x, 'g', -1, bits)
}

func compareOptions(a, b *option) int {
	if a.name != b.name || a.isExtension == b.isExtension {
		return strings.Compare(a.name, b.name)
	}
	if a.isExtension {
		return 1
	}
	return -1
}

// cutRun splits a sorted list after the options that have the name of the first.
func cutRun(options []*option) (run, rest []*option) {
	end := 1
	for end < len(options) && compareOptions(options[0], options[end]) == 0 {
		end++
	}
	return options[:end], options[end:]
}

// mergeFields returns the fields of a message value sorted by name, each name once. Several values of a field become a
// list, and a list of one value becomes that value. It reuses the slice, and changes no option.
func mergeFields(fields []*option) []*option {
	slices.SortStableFunc(fields, compareOptions)
	merged := fields[:0]
	for len(fields) > 0 {
		var run []*option
		run, fields = cutRun(fields)
		if len(run) == 1 && run[0].kind != valueList {
			merged = append(merged, run[0])
		} else if slices.ContainsFunc(run, func(o *option) bool { return o.isSingular }) && areMessages(run) {
			merged = append(merged, mergeMessages(run))
		} else if list := mergeLists(run); list != nil {
			merged = append(merged, list)
		}
	}
	return merged
}

func areMessages(options []*option) bool {
	return !slices.ContainsFunc(options, func(o *option) bool { return o.kind != valueMessage })
}

func mergeMessages(run []*option) *option {
	var fields []*option
	for _, o := range run {
		fields = append(fields, o.items...)
	}
	return &option{name: run[0].name, isExtension: run[0].isExtension, isSingular: true, kind: valueMessage, items: mergeFields(fields)}
}

// mergeLists returns nil if there is no value.
func mergeLists(run []*option) *option {
	list := &option{kind: valueList}
	for _, o := range run {
		if o.kind == valueList {
			list.items = append(list.items, o.items...)
		} else {
			list.items = append(list.items, o)
		}
	}
	switch len(list.items) {
	case 0:
		return nil
	case 1:
		*list = *list.items[0]
	}
	list.name, list.isExtension = run[0].name, run[0].isExtension
	return list
}

// normalizeOptions returns options sorted by name, with the full names of extensions. The parts of a message that were set
// one by one are joined. An option that is not declared keeps its name and its parts.
func (t *symbols) normalizeOptions(options []*option, scope *definition) (normal []*option) {
	if len(options) == 0 || (len(options) == 1 && !options[0].isExtension && options[0].isScalar()) {
		return options
	}
	options = slices.Clone(options)
	for i, o := range options {
		if e := t.extensionOf(o, scope); e != nil {
			options[i] = new(*o)
			options[i].name, options[i].isPath = e.fullName, false
		}
	}
	slices.SortStableFunc(options, compareOptions)
	for normal = options[:0]; len(options) > 0; {
		var run []*option
		run, options = cutRun(options)
		isSingular := run[0].is("features")
		if run[0].isExtension {
			e := t.findExtension(t.root, run[0].name)
			isSingular = e != nil && !e.isRepeated()
		}
		if isSingular && areMessages(run) {
			normal = append(normal, mergeMessages(run))
		} else {
			normal = append(normal, run...)
		}
	}
	return normal
}
