package console

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/twmb/franz-go/pkg/sr"
)

// schemaTypes has the choices of the form. They are the values of the command's flag --type.
var schemaTypes = map[string]sr.SchemaType{"avro": sr.TypeAvro, "json": sr.TypeJSON, "protobuf": sr.TypeProtobuf}

// registerSchema serves the form that adds a version to a subject. With a subject in the URL, it begins with the newest one.
func (v *pageRequest) registerSchema() error {
	if len(v.who.Context.Config().Broker().HTTPListeners) == 0 { // the topic _schemas may then belong to another registry
		return inputError("this broker serves no schema registry: set barnabas.http.listeners")
	}
	registry, err := v.options.Registry(v.who)
	if err != nil {
		return err
	}
	subject, kind, text := v.r.FormValue("subject"), cmp.Or(v.r.PostFormValue("type"), "avro"), normalizeLineEnds(v.r.PostFormValue("schema"))
	c := &changeForm{Title: "Register a schema", Button: "Register", Section: "schemas", Back: "/schemas", BackText: "Schemas", Action: "/schemas/register",
		Text: "The schema becomes the next version of the subject, if it is compatible with the earlier ones.", done: "/schema?" + queryOf("subject", subject)}
	if v.r.Method != http.MethodPost && subject != "" {
		newest, err := registry.SchemaByVersion(v.ctx, subject, -1)
		if err != nil && registryStatus(err) != http.StatusNotFound {
			return err
		}
		kind, text = strings.ToLower(newest.Type.String()), editableSchema(newest.Schema.Schema)
	}
	c.Fields = []formField{
		{Name: "subject", Label: "Subject", Value: subject, Kind: "text", Required: true, Help: "Clients look for TOPIC-value and TOPIC-key."},
		{Name: "type", Label: "Type", Value: kind, Options: []string{"avro", "json", "protobuf"}},
		{Name: "schema", Label: "Schema", Value: text, Kind: "lines", Rows: 18},
	}
	c.Command = suggest.Command("barnabas schema register %s FILE --type %s", cmp.Or(subject, "SUBJECT"), kind)
	c.run = func() error {
		schemaType, isKnown := schemaTypes[kind]
		if !isKnown {
			return inputError(fmt.Sprintf("%q is not a type of schema", kind))
		}
		if subject == "" || strings.TrimSpace(text) == "" { // for an empty schema, a registry responds with the newest version
			return inputError("the form needs a subject and a schema")
		}
		s := sr.Schema{Schema: text, Type: schemaType}
		if _, err := registry.RegisterSchema(v.ctx, subject, s, -1, -1); err != nil {
			return err
		}
		// A schema that the subject already has keeps its version, which need not be the newest.
		if known, err := registry.LookupSchema(v.ctx, subject, s); err == nil {
			c.done = "/schema?" + queryOf("subject", subject, "version", fmt.Sprint(known.Version))
		}
		return nil
	}
	return v.serveChange(c)
}

// editableSchema returns a schema as its page shows it, or as it is stored if the page cannot show all of it.
func editableSchema(text string) string {
	if shown := formatForDisplay([]byte(text), shownOfValue, true); shown.Form == "JSON" {
		return shown.Text
	}
	return text
}
