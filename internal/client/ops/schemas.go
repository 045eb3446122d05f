package ops

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/sr"
)

// The plans of schemas send their requests to the registry that has made them. Their execution needs no Client.

// RegistryStatus returns the HTTP status with which a registry has rejected a request, or 0 for another error.
func RegistryStatus(err error) int {
	if resp, ok := errors.AsType[*sr.ResponseError](err); ok {
		return resp.StatusCode
	}
	return 0
}

// registryFailure returns the error of an effect. A rejection has no cause, so that its outcome is [NotDone].
func registryFailure(err error, op string) error {
	if RegistryStatus(err)/100 == 4 {
		return &Error{Op: op, Reason: err.Error()}
	}
	return wrapError(err, "%s", op)
}

// CheckSubject rejects a new subject with white space around its name. A registry takes it, but clients derive their subjects
// from the names of topics and records, and would never find it.
func CheckSubject(ctx context.Context, registry *sr.Client, subject string) error {
	if subject == strings.TrimSpace(subject) {
		return nil
	}
	if _, err := registry.SubjectVersions(ctx, subject); err == nil {
		return nil
	}
	return &Error{Op: fmt.Sprintf("cannot use the subject %q", subject), Reason: "it begins or ends with white space, so no client would find it"}
}

// CheckSchemaText rejects a schema in another encoding than UTF-8. The client would replace its characters on the way to the registry.
func CheckSchemaText(name, text string) error {
	if utf8.ValidString(text) {
		return nil
	}
	return &Error{Op: "cannot use " + name, Reason: "it is not UTF-8, and has no byte order mark"}
}

// SchemaRegistration is the plan that registers a schema.
type SchemaRegistration struct {
	Plan
	// Registered is set by the execution. A schema that the subject already has keeps its version, which need not be the newest.
	// The version is 0 if the registry does not reveal it.
	Registered sr.SubjectSchema
}

// PlanSchemaRegistration plans to make a schema a version of a subject.
func PlanSchemaRegistration(ctx context.Context, registry *sr.Client, subject string, schema sr.Schema) (*SchemaRegistration, error) {
	const op = "cannot register the schema"
	if subject == "" || strings.TrimSpace(schema.Schema) == "" { // for an empty schema, a registry responds with the newest version
		return nil, &Error{Op: op, Reason: "that needs a subject and a schema"}
	}
	if err := cmp.Or(CheckSchemaText("the schema", schema.Schema), CheckSubject(ctx, registry, subject)); err != nil {
		return nil, err
	}
	plan := &SchemaRegistration{}
	plan.addEffect(subject, "register a schema in subject "+subject, func(ctx context.Context, _ Client) error {
		id, err := RegisterSchema(ctx, registry, subject, schema)
		if err != nil {
			return registryFailure(err, op)
		}
		known, _ := registry.LookupSchema(ctx, subject, schema)
		plan.Registered = sr.SubjectSchema{Subject: subject, Version: known.Version, ID: id, Schema: schema}
		return nil
	})
	return plan, nil
}

// RegisterSchema returns the id of a schema, after it has made it a version of a subject. It accepts any subject, as a restore must.
func RegisterSchema(ctx context.Context, registry *sr.Client, subject string, schema sr.Schema) (int, error) {
	id, err := registry.RegisterSchema(ctx, subject, schema, -1, -1)
	if resp, ok := errors.AsType[*sr.ResponseError](err); ok && resp.StatusCode == http.StatusConflict {
		// In Confluent's format, the whole earlier schema follows the reasons, and a reader would not find them beside it.
		if reasons, _, hasDump := strings.Cut(resp.Message, ", {oldSchemaVersion:"); hasDump {
			resp.Message = strings.Replace(reasons, ", details: [", ": ", 1)
		}
	}
	return id, err
}

// SetCompatibility sets the compatibility level of a subject.
func SetCompatibility(ctx context.Context, registry *sr.Client, subject string, level sr.CompatibilityLevel) error {
	return registry.SetCompatibility(ctx, sr.SetCompatibility{Level: level}, subject)[0].Err
}

// MakeLatestSchema registers a schema of the subject once more, unless it is the latest. The version -1 asks for that.
func MakeLatestSchema(ctx context.Context, registry *sr.Client, subject string, schema sr.Schema) error {
	found, err := registry.LookupSchema(ctx, subject, schema)
	if err != nil {
		return err
	}
	if is, err := IsLatestSchema(ctx, registry, subject, found.Version); is || err != nil {
		return err
	}
	body := struct {
		sr.Schema
		Version int `json:"version"`
	}{schema, -1}
	return registry.Do(ctx, http.MethodPost, "/subjects/"+url.PathEscape(subject)+"/versions", body, &struct{}{})
}

// IsLatestSchema reports whether the latest version of a subject has the schema for which a lookup has found a version. If
// several versions have a schema, a lookup may find any of them, but always the same.
func IsLatestSchema(ctx context.Context, registry *sr.Client, subject string, found int) (bool, error) {
	latest, err := registry.SchemaByVersion(ctx, subject, -1)
	if err != nil || latest.Version == found {
		return err == nil, err
	}
	same, err := registry.LookupSchema(ctx, subject, sr.Schema{Schema: latest.Schema.Schema, Type: latest.Type, References: latest.References})
	if status := RegistryStatus(err); status == http.StatusNotFound || status == http.StatusUnprocessableEntity {
		return false, nil
	}
	return same.Version == found, err
}
