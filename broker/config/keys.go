package config

import (
	"bytes"
	_ "embed"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// keysFile declares every key once, on two lines. The first line has the properties from Apache's ConfigDef, with the same
// names and order as in testdata/apache-*/keys.json, so that the files can be compared. The second line has Barnabas's own
// properties.
//
//go:embed keys.json
var keysFile []byte

// declaration is a key as keysFile has it.
type declaration struct {
	Name       string
	Type       string
	Default    *string
	Valid      string // the valid values, in the notation of Kafka's documentation
	Importance string
	Internal   bool
	Dynamic    string // for a broker key: read-only, per-broker or cluster-wide

	Kafka   string   // the Kafka releases that have the key; empty: 3.9 and 4.x
	Broker  []string // for a topic key: the broker keys that apply if a topic does not set it
	Here    string   // what Barnabas does with the key (see Tier); empty: honoured
	Refuse  string   // the values that prevent startup: "set" means any not in Known, "true" only true
	Known   []string
	Section string
	Doc     string
	Note    string
}

// tables has the keys of each scope.
var tables = sync.OnceValue(func() [ScopeClientMetrics + 1][]*Key {
	t, err := parseKeys(keysFile)
	if err != nil {
		panic("config: keys.json: " + err.Error())
	}
	return t
})

// scopeLists are the names of the lists in keysFile, by scope.
var scopeLists = []string{"broker", "topic", "group", "clientMetrics"}

// parseKeys decodes one declaration at a time. Every start of the program runs it, and decoding the file as one value would
// leave 800 KB of garbage.
func parseKeys(data []byte) (t [ScopeClientMetrics + 1][]*Key, err error) {
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	if err := expect(d, '{'); err != nil {
		return t, err
	}
	for d.More() {
		token, err := d.Token()
		if err != nil {
			return t, err
		}
		name, _ := token.(string)
		scope := slices.Index(scopeLists, name)
		if scope < 0 {
			return t, fmt.Errorf("the list %q is unknown", name)
		}
		if t[scope], err = parseKeyList(d); err != nil {
			return t, err
		}
	}
	return t, expect(d, '}')
}

func parseKeyList(d *json.Decoder) (keys []*Key, err error) {
	if err := expect(d, '['); err != nil {
		return nil, err
	}
	var declared declaration
	for d.More() {
		declared = declaration{}
		if err := d.Decode(&declared); err != nil {
			return nil, err
		}
		k, err := declared.key()
		if err != nil {
			return nil, fmt.Errorf("%s: %w", declared.Name, err)
		}
		keys = append(keys, k)
	}
	return keys, expect(d, ']')
}

// expect reads the next token, which must be the given bracket or brace.
func expect(d *json.Decoder, want json.Delim) error {
	token, err := d.Token()
	if err == nil && token != want {
		err = fmt.Errorf("expected %v, found %v", want, token)
	}
	return err
}

func (d *declaration) key() (*Key, error) {
	var err error
	word := func(what string, names []string, text string) int {
		i := slices.Index(names, text)
		if i < 0 && err == nil {
			err = fmt.Errorf("%s %q is unknown", what, text)
		}
		return i
	}
	k := &Key{Name: d.Name, Internal: d.Internal, Known: d.Known, Importance: d.Importance,
		Section: d.Section, Doc: d.Doc, Note: d.Note,
		Type:    kmsg.ConfigType(word("type", kmsg.ConfigTypeStrings(), d.Type) + 1),
		Release: Release(word("kafka", releaseNames, d.Kafka)),
	}
	refuse := word("refuse", []string{"", "set", "true"}, d.Refuse)
	k.RefuseSet, k.RefuseTrue = refuse == 1, refuse == 2
	if d.Dynamic != "" {
		k.Dynamic = Dynamic(word("dynamic", dynamicNames, d.Dynamic))
	}
	if d.Here != "" {
		k.Tier = Tier(word("here", tierNames, d.Here))
	}
	if k.NoDefault = d.Default == nil; !k.NoDefault {
		k.Default = *d.Default
	}
	for _, name := range d.Broker {
		k.synonyms = append(k.synonyms, synonym{name, int64(unitOf(name) / unitOf(d.Broker[0]))})
	}
	if err == nil {
		k.Valid, err = parseValid(d.Valid, k.Type)
	}
	return k, err
}

// wordedRules are the rules that are not a range or a list of values.
var wordedRules = map[string]ValidKind{
	"":          ValidAny,
	"not empty": ValidNonEmpty,
	"not null":  ValidNotNull,
	"a Kafka version from 0.8.0 on, e.g. 2.8 or 2.8-IV1":         ValidVersion,
	"[partitionId]:[brokerId],[partitionId]:[brokerId],... or *": ValidThrottledReplicas,
	"[latest, earliest, by_duration:PnDTnHnMn.nS]":               ValidOffsetReset,
}

// validRange is the text of a range, such as [0,...], [1,...,9] or [1,...,9] or -1.
var validRange = regexp.MustCompile(`^\[([^,]+),\.\.\.(?:,([^,]+))?\](?: or (\S+))?$`)

func parseValid(text string, t kmsg.ConfigType) (Valid, error) {
	v := Valid{Text: text}
	if kind, ok := wordedRules[text]; ok {
		v.Kind = kind
		return v, nil
	}
	if m := validRange.FindStringSubmatch(text); m != nil {
		v.Kind, v.Max = ValidRange, noMax
		if m[3] != "" {
			v.Or = []string{m[3]}
		}
		var err error
		if v.Min, err = strconv.ParseFloat(m[1], 64); err == nil && m[2] != "" {
			v.Max, err = strconv.ParseFloat(m[2], 64)
		}
		return v, err
	}
	list, anyCase := strings.CutPrefix(text, "(case insensitive) ")
	if len(list) < 2 || list[0] != '[' || list[len(list)-1] != ']' {
		return v, fmt.Errorf("the rule %q is unknown", text)
	}
	v.Values = strings.Split(list[1:len(list)-1], ", ")
	switch {
	case anyCase:
		v.Kind = ValidOneOfFold
	case t == kmsg.ConfigTypeList:
		v.Kind = ValidListOf
	default:
		v.Kind = ValidOneOf
	}
	return v, nil
}
