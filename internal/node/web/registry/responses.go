package registry

import (
	"cmp"
	"io"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/base/schemaid"
	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// schemaResponse is a schema in a response. The fields of a version are left out if it has none.
type schemaResponse struct {
	ID         int         `json:"id,omitempty"`
	Subject    string      `json:"subject,omitempty"`
	Version    int         `json:"version,omitempty"`
	GUID       string      `json:"guid"`
	Type       string      `json:"schemaType,omitempty"` // omitted for Avro
	References []Reference `json:"references,omitempty"`
	Contract
	Text     string   `json:"schema"`
	Time     int64    `json:"ts,omitempty"`
	Deleted  *bool    `json:"deleted,omitempty"`
	MaxID    int      `json:"maxId,omitempty"`
	Subjects []string `json:"subjects,omitzero"`
	Aliases  []string `json:"aliases,omitempty"`
}

func (s *Schema) toResponse() schemaResponse {
	a := schemaResponse{GUID: schemaid.FormatGUID(s.GUID), Type: s.Type, References: s.References, Contract: s.Contract, Text: s.Text}
	if a.Type == typeAvro {
		a.Type = ""
	}
	return a
}

func (v *Version) toResponse() schemaResponse {
	a := v.Schema.toResponse()
	a.Subject, a.Version, a.ID = v.Subject, v.Number, v.Schema.ID
	a.Time, a.Deleted = v.Time, &v.Deleted
	return a
}

// schemaList is a response that contains whole schemas. Together they can take hundreds of megabytes, so they are encoded and
// written one at a time.
type schemaList struct {
	versions []*Version
	aliases  map[string][]string // by the subject that they stand for
}

func (l schemaList) writeTo(w io.Writer) {
	next := "["
	for _, v := range l.versions {
		if _, err := io.WriteString(w, next); err != nil {
			return
		}
		next = ","
		a := v.toResponse()
		a.Aliases = l.aliases[v.Subject]
		_, _ = w.Write(mustEncode(a))
	}
	_, _ = io.WriteString(w, strings.TrimSuffix(next, ",")+"]\n")
}

// plainText is a response that is sent as it is, although it may not be JSON.
type plainText string

// showVersion returns the response with a version in the format that the request asks for.
func (c *apiRequest) showVersion(v *Version) (schemaResponse, error) {
	return c.show(v.toResponse(), v.Schema, v.Schema.Context)
}

// show returns a response with the text and the references of its schema in the format that the request asks for. The client
// looks for references that name no context in clientContext.
func (c *apiRequest) show(a schemaResponse, s *Schema, clientContext string) (_ schemaResponse, err error) {
	if s.Context != clientContext || c.query.Get("referenceFormat") != "" {
		a.References = qualifyReferences(s.Context, s.References)
	}
	a.Text, err = c.formatSchema(s, c.query.Get("format"))
	return a, err
}

// formatSchema returns the text of a schema in a format. Python's clients ask for Protobuf schemas as serialized, which is a
// descriptor in base64. As in Confluent's registry, a format that the schema's type does not have gives the stored text.
func (c *apiRequest) formatSchema(s *Schema, format string) (text string, err error) {
	switch {
	case s.Type == typeProtobuf && format == "serialized":
		err = c.withParsed(s, func(p parsedSchema) (err error) { text, err = p.(protobufContent).Serialized(); return err })
	case s.Type == typeProtobuf && format == "ignore_extensions":
		err = c.withParsed(s, func(p parsedSchema) error { text = p.(protobufContent).TextWithoutExtensions(); return nil })
	case s.Type == typeAvro && format == "resolved" && len(s.References) > 0:
		err = c.withParsed(s, func(p parsedSchema) error { text = p.(avroContent).ResolvedText(false); return nil })
	default:
		text = s.Text
	}
	return text, err
}

// withParsed parses a stored schema and calls fn with it, within the limit of concurrent work.
func (c *apiRequest) withParsed(s *Schema, fn func(parsedSchema) error) (err error) {
	var imports []document.Import
	if err := c.withFreshState(func(state *State) error { imports, err = state.imports(s.Context, s.References); return err }); err != nil {
		return err
	}
	busy := c.newWorkLimiter().do(func() {
		var parsed parsedSchema
		if parsed, err = parse(document.Stored(), s.Type, s.Text, imports); err == nil {
			err = fn(parsed)
		}
	})
	if err != nil {
		err = errorf(codeInvalidSchema, "The schema %d cannot be read: %.1000s", s.ID, err)
	}
	return cmp.Or(busy, err)
}
