package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/schema/serde"
)

// MaskCount says in how many records of a topic a rule has found something that is not null.
type MaskCount struct {
	Part    string `json:"part"`
	Kept    bool   `json:"kept,omitempty"`
	Records int64  `json:"records"`
	Of      int64  `json:"of"` // all records that were read
}

// masker applies the [Masks] of one topic. A nil masker changes nothing.
type masker struct {
	topic      string
	pseudonyms *pseudonymizer
	rules      []*ruleUse
	masksRest  bool // what no rule keeps is masked
	records    int64

	source  *Cluster
	schemas *serde.Schemas // nil until a record needs it
}

// ruleUse is a rule with what it has found.
type ruleUse struct {
	maskRule
	lastName string // the folded name of the field itself

	// In the present record.
	isFound  bool
	namesake string // a field that stays in clear and has the same name, or a string that seems to contain one

	// In all records so far.
	found         int64
	hadData       bool // a record had a key, a value or a header, whichever the rule is about
	firstNamesake string
}

// forTopic returns the masker of a topic, or nil if there are no masks.
func (m *Masks) forTopic(topic string, source *Cluster) *masker {
	if m == nil {
		return nil
	}
	k := &masker{topic: topic, pseudonyms: &m.pseudonyms, source: source}
	for _, r := range m.rules {
		// A rule that keeps something of one topic does not open the others.
		k.masksRest = k.masksRest || r.keeps
		if r.appliesTo(topic) {
			k.rules = append(k.rules, &ruleUse{maskRule: r, lastName: r.folded[strings.LastIndexByte(r.folded, '.')+1:]})
		}
	}
	return k
}

func (m *masker) resetCounts() {
	if m == nil {
		return
	}
	m.records = 0
	for _, r := range m.rules {
		r.found = 0
	}
}

func (m *masker) counts() (counts []MaskCount) {
	if m == nil {
		return nil
	}
	for _, r := range m.rules {
		counts = append(counts, MaskCount{Part: r.text, Kept: r.keeps, Records: r.found, Of: m.records})
	}
	return counts
}

// checkAllRulesMatched returns an error if a rule has found nothing in any record. Its name is probably wrong.
func (m *masker) checkAllRulesMatched() error {
	if m == nil {
		return nil
	}
	for _, r := range m.rules {
		if r.found == 0 && r.hadData {
			return &Error{What: "nothing was copied", Why: fmt.Sprintf("no record of %s has %s", m.topic, r.text),
				Advice: "Correct the name. If it is meant for other topics only, write it as TOPIC:" + r.text + "."}
		}
	}
	return nil
}

func (m *masker) warnings() (warnings []string) {
	if m == nil {
		return nil
	}
	if len(m.rules) == 0 && !m.masksRest {
		return []string{"no mask applies to " + m.topic}
	}
	for _, r := range m.rules {
		if r.firstNamesake != "" {
			warnings = append(warnings, fmt.Sprintf("%s also has %s, which %s does not mask", m.topic, r.firstNamesake, r.flagText()))
		}
	}
	return warnings
}

// apply masks a record in place. It returns an error if the data that a rule is meant for could stay in clear: the part
// cannot be decoded, or it lacks the field and has one of that name in another place.
func (m *masker) apply(ctx context.Context, record *kgo.Record) (err error) {
	if m == nil {
		return nil
	}
	failure := func(err error, advice string) error {
		return &Error{What: fmt.Sprintf("cannot mask offset %d of %s-%d", record.Offset, m.topic, record.Partition), Why: err.Error(), Advice: advice}
	}
	m.records++
	key, value := serde.KeyOf(record), serde.ValueOf(record) // before their headers can be masked
	m.maskHeaders(record.Headers)
	if record.Key, err = m.maskPart(ctx, "key", key); err != nil {
		return failure(err, "--mask key masks all of it.")
	}
	if record.Value, err = m.maskPart(ctx, "value", value); err != nil {
		return failure(err, "--mask value masks all of it.")
	}
	for _, r := range m.rules {
		if r.isFound {
			r.found++
		} else if r.namesake != "" {
			return failure(fmt.Errorf("it lacks %s, and has %s", r.text, r.namesake), "Mask that too, or name what may stay with --keep.")
		}
		r.firstNamesake = cmp.Or(r.firstNamesake, r.namesake)
		r.isFound = false
		r.namesake = ""
	}
	return nil
}

// rulesForPart returns the rules about a part that the present record has.
func (m *masker) rulesForPart(part string) (rules []*ruleUse) {
	for _, r := range m.rules {
		if r.part == part {
			r.hadData = true
			rules = append(rules, r)
		}
	}
	return rules
}

// isMasked decides about a value that is not null and has no parts, and notes it in the rules that cover it.
func (m *masker) isMasked(rules []*ruleUse, field string) bool {
	var masked, kept bool
	folded := normalizeFieldName(field)
	for _, r := range rules {
		if r.covers(field, folded) {
			r.isFound = true
			masked = masked || !r.keeps
			kept = kept || r.keeps
		}
	}
	return masked || (m.masksRest && !kept)
}

func (m *masker) maskHeaders(headers []kgo.RecordHeader) {
	for i, h := range headers {
		if h.Value == nil {
			continue
		}
		rules := m.rulesForPart("header")
		isNamed := func(r *ruleUse) bool { return r.field != "" && r.covers(h.Key, normalizeFieldName(h.Key)) }
		if m.isMasked(rules, h.Key) && (!namesSchema(h) || slices.ContainsFunc(rules, isNamed)) {
			headers[i].Value = []byte(m.pseudonyms.replaceWord(h.Value))
		}
	}
}

// namesSchema reports whether a header is the id or GUID of a schema, with at most a short path to a Protobuf message. The data
// cannot be read without it, so only a rule with its name masks it.
func namesSchema(h kgo.RecordHeader) bool {
	if h.Key != serde.KeyHeader && h.Key != serde.ValueHeader {
		return false
	}
	const maxPathBytes = 8
	name, path := serde.ParseHeader(h.Value)
	return name != serde.Name{} && len(path) <= maxPathBytes
}

// maskPart returns a key or a value with its replacements. Null stays null, so a tombstone remains one.
func (m *masker) maskPart(ctx context.Context, part string, content serde.Part) ([]byte, error) {
	data := content.Data
	if data == nil {
		return nil, nil
	}
	rules := m.rulesForPart(part)
	masksWhole := slices.ContainsFunc(rules, func(r *ruleUse) bool { return r.field == "" && !r.keeps })
	if masksWhole || !slices.ContainsFunc(rules, func(r *ruleUse) bool { return r.field != "" }) {
		for _, r := range rules {
			r.isFound = true
		}
		if m.isMasked(rules, "") {
			return []byte(m.pseudonyms.replaceWord(data)), nil
		}
		return data, nil
	}
	text, codec, err := m.toJSON(ctx, content)
	if err != nil {
		return nil, fmt.Errorf("the %s cannot be read with its schema: %w", part, err)
	}
	document, err := decodeDocument(text)
	if err != nil {
		return nil, fmt.Errorf("the %s is not JSON and has no schema, so fields cannot be masked in it", part)
	}
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(m.maskValue(rules, document, "")); err != nil {
		return nil, err
	}
	text = bytes.TrimSuffix(b.Bytes(), []byte("\n"))
	if codec == nil {
		return text, nil
	}
	if data, err = codec.Replace(content, text); err != nil {
		return nil, fmt.Errorf("the masked %s does not fit its schema: %w", part, err)
	}
	return data, nil
}

// toJSON decodes data that has a schema, and returns the codec that encodes it again. It returns other data unchanged.
func (m *masker) toJSON(ctx context.Context, part serde.Part) ([]byte, *serde.Codec, error) {
	if !part.HasSchema() {
		return part.Data, nil, nil
	}
	if m.schemas == nil {
		registry, err := m.source.Registry()
		if registry == nil {
			return nil, nil, cmp.Or(err, errors.New("the source cluster has no schema registry"))
		}
		m.schemas = serde.NewSchemas(registry)
	}
	ctx, cancel := context.WithTimeout(ctx, m.source.Timeout)
	defer cancel()
	return m.schemas.Decode(ctx, part, serde.MaxBytes)
}

func decodeDocument(b []byte) (document any, err error) {
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	if err := d.Decode(&document); err != nil {
		return nil, err
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return nil, errors.New("unexpected data after the JSON document")
	}
	return document, nil
}

// maskValue returns the JSON value at a field with its replacements. The elements of an array are all at the array's field.
func (m *masker) maskValue(rules []*ruleUse, v any, field string) any {
	switch v := v.(type) {
	case nil:
		return nil
	case []any:
		for i := range v {
			v[i] = m.maskValue(rules, v[i], field)
		}
		return v
	case map[string]any:
		if field != "" {
			field += "."
		}
		for name := range v {
			v[name] = m.maskValue(rules, v[name], field+name)
		}
		return v
	}
	if m.isMasked(rules, field) {
		return m.pseudonyms.replaceScalar(v)
	}
	noteUnmaskedSameName(rules, v, field)
	return v
}

// noteUnmaskedSameName notes a value that stays in clear in each rule that masks a field of the same name.
func noteUnmaskedSameName(rules []*ruleUse, v any, field string) {
	text, _ := v.(string)
	for _, r := range rules {
		switch {
		case r.keeps:
		case strings.Contains("."+normalizeFieldName(field)+".", "."+r.lastName+"."):
			r.namesake = r.part + "." + field
		case strings.Contains(text, `"`) && strings.Contains(normalizeFieldName(text), `"`+r.lastName):
			r.namesake = strings.TrimSuffix(r.part+"."+field, ".") + ", a string with that field inside"
		}
	}
}
