package registry

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

// submittedSchema is a schema that a client has sent, to register it or to compare it.
type submittedSchema struct {
	context    string // the context of the subject
	kind       string // the schema type: AVRO, JSON or PROTOBUF
	text       string // the text that would be written to the topic
	references []Reference
	form       string                    // a digest that is the same for equal schemas; see canonicalDigest
	lacksTopic bool                      // the subject may not use the reserved memory; see apiRequest.mayUseReservedMemory
	hides      func(subject string) bool // reports whether the caller may not read a subject; nil if it may read all
	options    document.Options
	parsed     parsedSchema
	id, number int // the schema id and version number that the client chose for an import; 0 for none
}

// readSubmittedSchema reads the schema in the body. It refuses fields for features that this registry does not have: a client that
// registers a rule, for example, relies on the rule being enforced.
func (c *apiRequest) readSubmittedSchema() (s submittedSchema, err error) {
	fields, err := c.readBody()
	if err != nil {
		return s, err
	}
	var text string
	if json.Unmarshal(fields["schema"], &text) != nil {
		return s, errorf(codeUnprocessable, "The request has no string field \"schema\"")
	}
	for name, value := range fields {
		switch {
		case name == "schema" || name == "schemaType" || name == "references" || isEmpty(value):
		case name == "ruleSet":
			return s, errorf(codeInvalidRules, "This registry does not support rules")
		case name == "id" && c.Pattern == registerPattern:
			if json.Unmarshal(value, &s.id) != nil || s.id < 1 || s.id > math.MaxInt32 {
				return s, errorf(codeUnprocessable, "The id is not a number between 1 and 2^31-1")
			}
		case name == "version" && c.Pattern == registerPattern:
			if json.Unmarshal(value, &s.number) != nil || s.number < 1 || s.number > math.MaxInt32 {
				return s, errorf(codeInvalidVersion, "The version is not a number between 1 and 2^31-1")
			}
		case name == "id" || name == "version" || name == "subject": // fields of an earlier response that the client sends back
		default:
			return s, errorf(codeUnprocessable, "This registry does not support %.100q", name)
		}
	}
	s.context, s.kind = contextOf(c.subject), typeAvro
	if kind := fields["schemaType"]; !isEmpty(kind) {
		if json.Unmarshal(kind, &s.kind) != nil || !slices.Contains(schemaTypes, s.kind) {
			return s, errorf(codeInvalidSchema, "Invalid schema type %.100s: this registry supports %s", kind, strings.Join(schemaTypes, ", "))
		}
	}
	imports, err := c.readReferences(&s, fields["references"])
	if err != nil {
		return s, err
	}
	s.options = c.parseOptions()
	if err := s.options.CheckSize(text, imports); err != nil {
		return s, errorf(codeSchemaTooLarge, "Schema is too large: %s (barnabas.schemas.max.bytes)", err)
	}
	busy := c.newWorkLimiter().do(func() { err = s.read(text, imports, c.boolParameter("normalize")) })
	if busy != nil {
		return s, busy
	}
	if err != nil {
		return s, errorf(codeInvalidSchema, "Invalid schema of type %s, details: %.1000s", s.kind, err)
	}
	// The stored text can be longer than the one that was sent, because it may need more escapes.
	if len(s.text) > s.options.Limit() {
		return s, errorf(codeSchemaTooLarge, "The schema would be stored with %d bytes, more than %d", len(s.text), s.options.Limit())
	}
	if s.form == "" { // all unparsable schemas have the empty digest, so this one would equal them
		return s, errorf(codeInvalidSchema, "Invalid schema: its canonical form, which is needed to compare it with other schemas, could not be computed")
	}
	return s, nil
}

// parseOptions returns the options for a schema that a client sends.
func (c *apiRequest) parseOptions() document.Options {
	return document.Options{MaxBytes: int(c.who.Context.Config().Broker().SchemaMaxBytes)}
}

// read parses text and fills in the rest of the candidate. The caller has already set s.kind and s.references.
func (s *submittedSchema) read(text string, imports []document.Import, normalize bool) (err error) {
	if s.parsed, err = parse(s.options, s.kind, text, imports); err != nil {
		return err
	}
	s.text = s.parsed.Text(normalize)
	if p, ok := s.parsed.(protobufContent); ok { // reuse the parsed schema; parsing it again would add about half to the time
		s.form = digestCanonicalForm(s.kind, p.CanonicalForm(normalize), qualifyReferences(s.context, s.references))
	} else if s.kind == typeJSON || len(s.references) == 0 {
		s.form = digestCanonicalForm(s.kind, s.parsed.Text(true), qualifyReferences(s.context, s.references))
	} else {
		s.form = canonicalDigest(s.kind, s.text, qualifyReferences(s.context, s.references))
	}
	return nil
}

// readReferences reads the references of a schema, and returns the schemas that they refer to.
func (c *apiRequest) readReferences(s *submittedSchema, field json.RawMessage) (imports []document.Import, err error) {
	if isEmpty(field) {
		return nil, nil
	}
	if json.Unmarshal(field, &s.references) != nil || len(s.references) > maxImports {
		return nil, errorf(codeUnprocessable, "\"references\" is not a list of at most %d objects with name, subject and version", maxImports)
	}
	for _, r := range s.references {
		if err := checkSubject(s.context, r.Subject, true); err != nil {
			return nil, err
		}
	}
	err = c.withFreshState(func(state *State) error {
		imports, err = state.imports(s.context, s.references)
		return err
	})
	// Check the permissions only now that c.view has refreshed the State. The check depends on the State, because a caller
	// may also read a version if a subject that it can read refers to that version.
	for _, r := range qualifyReferences(s.context, s.references) {
		if err := c.checkReadable(r.Subject, r.Version); err != nil {
			return nil, err
		}
	}
	return imports, err
}

// lookUpVersionBySchema answers with the version of a subject that has the schema in the body.
func (c *apiRequest) lookUpVersionBySchema() (any, error) {
	if err := authorizeSubject(c.who, acl.Describe, c.subject); err != nil {
		return nil, err
	}
	given, err := c.readSubmittedSchema()
	if err != nil {
		return nil, err
	}
	deleted, _ := c.wantsDeleted()
	var found *Version
	err = c.withFreshState(func(s *State) error {
		if len(s.Versions(c.subject, deleted)) == 0 {
			return subjectNotFound(c.subject)
		}
		if found = s.findVersionByDigest(c.subject, given.form, deleted); found == nil {
			return schemaNotFound()
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return toVersionAnswer(found), nil
}

type idAnswer struct {
	ID int `json:"id"`
}

const registerPattern = "POST /subjects/{subject}/versions"

// register makes a schema the newest version of a subject, unless the subject has it already.
func (c *apiRequest) register() (any, error) {
	if err := authorizeSubject(c.who, acl.Write, c.subject); err != nil {
		return nil, err
	}
	given, err := c.readSubmittedSchema()
	if err != nil {
		return nil, err
	}
	given.lacksTopic = !c.mayUseReservedMemory()
	given.hides = func(subject string) bool { return !mayReadSubject(c.who, subject) }
	if given.id != 0 || given.number != 0 {
		return idAnswer{given.id}, c.importVersion(given)
	}
	var known *Version
	if err := c.withFreshState(func(s *State) error { known = s.findVersionByDigest(c.subject, given.form, false); return nil }); err != nil {
		return nil, err
	}
	if known != nil {
		return idAnswer{known.Schema.ID}, nil
	}
	if err := c.checkAddition(); err != nil {
		return nil, err
	}
	if err := c.checkNoImportConflict(); err != nil {
		return nil, err
	}
	var id int
	err = c.who.Administer(c.auditResource(), "register a schema", func() (err error) {
		defer c.meter.set(c.meter.set(false)) // pause the quota meter; workLimiter.do runs it during the comparisons
		id, err = c.h.store.register(c.Context(), c.newWorkLimiter(), c.subject, given)
		return err
	})
	return idAnswer{id}, err
}

// planImportVersion adds a version with the id that the caller has chosen. That needs the right to alter the cluster, because
// all subjects of a context share its ids: a caller could otherwise claim ids that appear in the records of other topics,
// or the highest possible id.
func (c *apiRequest) importVersion(given submittedSchema) error {
	if err := c.withFreshState(func(s *State) error { return s.checkMode(c.subject, modeImport) }); err != nil {
		return err
	}
	if given.id == 0 {
		return errorf(codeNotPermitted, "Subject %s is in IMPORT mode, in which a schema needs an id", c.subject)
	}
	if err := authorizeGlobalChange(c.who); err != nil {
		return err
	}
	return c.who.Administer(c.auditResource(), fmt.Sprint("import a schema with the id ", given.id), func() error {
		return c.change(func(s *State) ([]record, error) { return s.planImportVersion(c.subject, given) })
	})
}

// checkCompatibility answers whether a schema is compatible with one version, or with all versions that the subject's
// compatibility level covers.
func (c *apiRequest) checkCompatibility() (any, error) {
	if err := authorizeSubject(c.who, acl.Describe, c.subject); err != nil {
		return nil, err
	}
	number := 0
	if c.PathValue("version") != "" {
		var err error
		if number, err = c.versionInPath(); err != nil {
			return nil, err
		}
	}
	given, err := c.readSubmittedSchema()
	if err != nil {
		return nil, err
	}
	var with []*Version
	var level Level
	err = c.withFreshState(func(s *State) error {
		level, _ = s.Level(c.subject)
		if number == 0 {
			with = s.versionsToCompare(c.subject)
			return nil
		}
		v, err := s.Version(c.subject, number, false)
		if err == nil {
			with = []*Version{v}
		} else if number == latest {
			err = nil // the first version is always compatible
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	problems, err := c.h.store.checkCompatibility(c.Context(), c.newWorkLimiter(), given, level, with)
	if err != nil {
		return nil, err
	}
	answer := struct {
		Compatible bool     `json:"is_compatible"`
		Messages   []string `json:"messages,omitempty"`
	}{Compatible: len(problems) == 0}
	if c.boolParameter("verbose") {
		answer.Messages = problems
	}
	return answer, nil
}
