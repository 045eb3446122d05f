package config

import (
	"bytes"
	_ "embed"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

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
	Reject  string   // the values that prevent startup: "set" means any not in Known, "true" only true
	Known   []string
	Mirror  string // required for a topic or group key: when a mirror copies it (see MirrorRule)
	Section string
	Doc     string
	Note    string
}

var updateKeys = flag.Bool("update-keys", false, "write keys_gen.go from keys.json")

// The program has its keys as static data, since decoding keys.json would cost each start several milliseconds.
func TestKeysAreThoseOfTheDataFile(t *testing.T) {
	declared, err := parseKeys(keysFile)
	if err != nil {
		t.Fatal(err)
	}
	if *updateKeys {
		if err := os.WriteFile("keys_gen.go", keysSource(declared), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if !reflect.DeepEqual(declared, tables) {
		t.Fatal("keys_gen.go is stale; run: go generate ./internal/config")
	}
}

// keysSource returns the text of keys_gen.go.
func keysSource(declared [ScopeClientMetrics + 1][]*Key) []byte {
	text := []byte("// Code generated from keys.json by go generate. DO NOT EDIT.\n\npackage config\n\n" +
		"// tables has the keys of each scope.\nvar tables = [ScopeClientMetrics + 1][]*Key{\n")
	for _, keys := range declared {
		text = append(text, "\t{\n"...)
		for _, k := range keys {
			text = fmt.Appendf(text, "\t\t%s,\n", structLiteral(reflect.ValueOf(*k)))
		}
		text = append(text, "\t},\n"...)
	}
	return append(text, "}\n"...)
}

// structLiteral returns the fields of a struct that are not zero, in Go's syntax and between braces.
func structLiteral(v reflect.Value) string {
	var fields []string
	for i := range v.NumField() {
		value := strings.NewReplacer("[]config.synonym", "[]synonym", "config.synonym{name:", "{name: ",
			" factor:", " factor: ").Replace(fmt.Sprintf("%#v", v.Field(i)))
		if v.Field(i).Kind() == reflect.Struct {
			value = v.Field(i).Type().Name() + structLiteral(v.Field(i))
		}
		if !v.Field(i).IsZero() {
			fields = append(fields, v.Type().Field(i).Name+": "+value)
		}
	}
	return "{" + strings.Join(fields, ", ") + "}"
}

var releaseNames = []string{"", "3.9", "4.x", "old", "ours"}

// scopeLists are the names of the lists in keysFile, by scope.
var scopeLists = []string{"broker", "topic", "group", "clientMetrics"}

func parseKeys(data []byte) (t [ScopeClientMetrics + 1][]*Key, err error) {
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	var lists map[string][]declaration
	if err := d.Decode(&lists); err != nil {
		return t, err
	}
	for name, list := range lists {
		scope := slices.Index(scopeLists, name)
		if scope < 0 {
			return t, fmt.Errorf("the list %q is unknown", name)
		}
		for _, declared := range list {
			k, err := declared.key()
			if err != nil {
				return t, fmt.Errorf("%s: %w", declared.Name, err)
			}
			if needsRule := name == "topic" || name == "group"; needsRule != (declared.Mirror != "") {
				return t, fmt.Errorf(`%s: each key of a topic or a group needs "mirror", and no other key has it`, declared.Name)
			}
			t[scope] = append(t[scope], k)
		}
	}
	return t, nil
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
	reject := word("reject", []string{"", "set", "true"}, d.Reject)
	k.RejectSet, k.RejectTrue = reject == 1, reject == 2
	if d.Dynamic != "" {
		k.Dynamic = Dynamic(word("dynamic", dynamicNames, d.Dynamic))
	}
	if d.Mirror != "" {
		k.Mirror = MirrorRule(word("mirror", []string{"never", "if set", "always", "if true"}, d.Mirror))
	}
	if d.Here != "" {
		k.Tier = Tier(word("here", tierNames, d.Here))
	}
	if k.NoDefault = d.Default == nil; !k.NoDefault {
		k.Default = *d.Default
	}
	for _, name := range d.Broker {
		k.synonyms = append(k.synonyms, synonym{name, int64(timeUnitOfKey(name) / timeUnitOfKey(d.Broker[0]))})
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

func parseValid(text string, t kmsg.ConfigType) (Constraint, error) {
	v := Constraint{Text: text}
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
