package registry

import (
	"cmp"
	"crypto/fips140"
	"crypto/md5"
	"encoding/binary"
	"encoding/hex"
	"io"
	"maps"
	"slices"
	"strings"
)

// GUID names a schema by its content, in every context and every registry. Serializers can send it in a record's header in
// place of the id. It is Confluent's MD5 digest, so different schemas can have the same GUID; see State.schemasWithGUID.
type GUID = [16]byte

// computeGUID returns the GUID that Confluent's registry gives to a schema that is stored with this text.
func computeGUID(text string, references []Reference, c Contract) (guid GUID) {
	fips140.WithoutEnforcement(func() { guid = digestSchema(text, references, c) }) // a GUID is a name, and protects nothing
	return guid
}

func digestSchema(text string, references []Reference, c Contract) GUID {
	h := md5.New()
	write := func(texts ...string) {
		for _, t := range texts {
			_, _ = io.WriteString(h, t)
		}
	}
	writeMap := func(m map[string]string) {
		for _, key := range sortedSet(slices.Collect(maps.Keys(m))) {
			write(key, m[key])
		}
	}
	const present = "\x01"
	write(text)
	for _, r := range references {
		write(r.Name, r.Subject)
		h.Write(binary.BigEndian.AppendUint32(nil, uint32(r.Version)))
	}
	if m := c.Metadata; m != nil {
		write(present)
		for _, path := range sortedSet(slices.Collect(maps.Keys(m.Tags))) {
			write(path)
			write(sortedSet(m.Tags[path])...)
		}
		writeMap(m.Properties)
		write(sortedSet(m.Sensitive)...)
	}
	if c.RuleSet != nil {
		write(present)
		for _, r := range c.RuleSet.all() {
			write(r.Name, r.Doc, r.Kind, r.Mode, r.Type)
			write(sortedSet(r.Tags)...)
			writeMap(r.Params)
			write(r.Expr, r.OnSuccess, r.OnFailure)
			if r.Disabled {
				write(present)
			}
		}
		write(c.RuleSet.EnableAt)
	}
	return GUID(h.Sum(nil))
}

// parseGUID reads a GUID with or without its hyphens.
func parseGUID(text string) (g GUID, ok bool) {
	b, err := hex.DecodeString(strings.ReplaceAll(text, "-", ""))
	return g, err == nil && len(b) == len(g) && copy(g[:], b) > 0
}

// schemasWithGUID returns the schemas that have a GUID: first those of the given context, and in each context the oldest
// first. Readers take the first one that they may see, so a schema that is registered later in the same context cannot
// change how existing records are read.
func (s *State) schemasWithGUID(guid GUID, context string) []*Schema {
	rank := func(schema *Schema) string {
		if schema.Context == context {
			return ""
		}
		return "other" + schema.Context
	}
	return slices.SortedFunc(slices.Values(s.guids[guid]), func(a, b *Schema) int {
		return cmp.Or(strings.Compare(rank(a), rank(b)), cmp.Compare(a.ID, b.ID))
	})
}
