package console

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/twmb/franz-go/pkg/sr"
)

// schemaTypes has the choices of the form. They are the values of the command's flag --type.
var schemaTypes = map[string]sr.SchemaType{"avro": sr.TypeAvro, "json": sr.TypeJSON, "protobuf": sr.TypeProtobuf}

// registerSchema serves the form that adds a version to a subject. With a subject in the URL, it begins with the newest one.
func (v *pageRequest) registerSchema() error {
	if len(v.who.Context.Config().Broker().HTTPListeners) == 0 { // the topic _schemas may then belong to another registry
		return inputError("this broker serves no schema registry: set barnabas.http.listeners")
	}
	subject, kind, text := v.r.FormValue("subject"), cmp.Or(v.r.PostFormValue("type"), "avro"), normalizeLineEnds(v.r.PostFormValue("schema"))
	c := &changeForm{Title: "Register a schema", Button: "Register", Section: "schemas", Back: "/schemas", BackText: "Schemas", Action: "/schemas/register",
		Text: "The schema becomes the next version of the subject, if it is compatible with the earlier ones."}
	references := normalizeLineEnds(v.r.PostFormValue("references"))
	if !v.isPost() && subject != "" {
		newest, err := v.registry.SchemaByVersion(v.ctx, subject, -1)
		if err != nil && ops.RegistryStatus(err) != http.StatusNotFound {
			return err
		}
		kind, text = strings.ToLower(newest.Type.String()), editableSchema(newest.Schema.Schema)
		for _, r := range newest.References {
			references += fmt.Sprintf("%s = %s:%d\n", r.Name, r.Subject, r.Version)
		}
	}
	c.Fields = []formField{
		{Name: "subject", Label: "Subject", Value: subject, Kind: "text", Required: true, Help: "Clients look for TOPIC-value and TOPIC-key."},
		{Name: "type", Label: "Type", Value: kind, Options: []string{"avro", "json", "protobuf"}},
		{Name: "schema", Label: "Schema", Value: text, Kind: "lines", Rows: 18},
		{Name: "references", Label: "References", Value: references, Kind: "lines", Help: "One per line, as NAME = SUBJECT:VERSION."},
	}
	if len(formLines(references)) == 0 { // the command takes none
		c.Command = suggest.Command("barnabas schema register %s FILE --type %s", cmp.Or(subject, "SUBJECT"), kind)
	}
	if v.serveCommandIfRequested(c.Command) {
		return nil
	}
	if v.isPost() {
		made, err := v.submitSchema(subject, kind, text, references)
		if err == nil {
			query := []string{"subject", subject}
			if made.Version > 0 {
				query = append(query, "version", fmt.Sprint(made.Version))
			}
			return v.succeed(fmt.Sprintf("The schema is registered with the id %d.", made.ID), "/schema", query...)
		}
		if failed, ok := errors.AsType[*ops.Error](err); ok && failed.Err == nil {
			err = inputError(failed.Error())
		}
		c.Failure = v.toDisplayedError(err)
	}
	return v.showPage("change", c.Title, c.Section, c)
}

func (v *pageRequest) submitSchema(subject, kind, text, references string) (none sr.SubjectSchema, _ error) {
	schemaType, isKnown := schemaTypes[kind]
	if !isKnown {
		return none, inputError(fmt.Sprintf("%q is not a type of schema", kind))
	}
	schema := sr.Schema{Schema: text, Type: schemaType}
	for _, line := range formLines(references) {
		parts := referenceLine.FindStringSubmatch(line)
		if parts == nil {
			return none, inputError(fmt.Sprintf("write a reference as NAME = SUBJECT:VERSION, not as %.200s", line))
		}
		version, _ := strconv.Atoi(parts[3])
		schema.References = append(schema.References, sr.SchemaReference{Name: parts[1], Subject: parts[2], Version: version})
	}
	plan, err := ops.PlanSchemaRegistration(v.ctx, v.registry, subject, schema)
	if err != nil {
		return none, err
	}
	_, err = plan.Execute(v.ctx, nil, ops.Unconfirmed)
	return plan.Registered, err
}

// referenceLine needs the spaces, because the name of a JSON schema is a URL, which can have an equals sign.
var referenceLine = regexp.MustCompile(`^(.+?) += +(.+):(\d{1,9})$`)

// editableSchema returns a schema as its page shows it, or as it is stored if the page cannot show all of it.
func editableSchema(text string) string {
	if shown := formatForDisplay([]byte(text), shownOfValue, true); shown.Form == "JSON" {
		return shown.Text
	}
	return text
}
