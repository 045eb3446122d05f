package registry

import (
	"bytes"
	"cmp"
	"fmt"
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
	contract   Contract // as it was sent
	id, number int      // the schema id and version number that the client chose; 0 for none. The number may be latest.

	// invalid says why the schema cannot be a new version. It can still equal a version that another registry has accepted.
	invalid error
	// resolves has stored Avro schemas that equal this one when their references are written out.
	resolves map[*Schema]bool
	// precondition returns an error if the request has relied on something that is no longer so. It may be nil.
	precondition func(*State) error
}

// refersTo reports whether the schema has a reference to a version.
func (s *submittedSchema) refersTo(v *Version) bool {
	return slices.ContainsFunc(qualifyReferences(s.context, s.references), func(r Reference) bool { return r.Subject == v.Subject && r.Version == v.Number })
}

// schemaBody is the body of a request with a schema.
type schemaBody struct {
	Text       string      `json:"schema"`
	Type       string      `json:"schemaType"`
	References []Reference `json:"references"`
	Contract
	ID            int32 `json:"id"`
	Version       int32 `json:"version"`
	PropagateTags bool  `json:"propagateSchemaTags"` // can only be false

	// Fields of an earlier response that the client sends back.
	Subject string `json:"subject"`
	GUID    string `json:"guid"`
	Time    int64  `json:"ts"`
	Deleted bool   `json:"deleted"`
}

// readSchemaBody reads and checks the body. A registration without a text has that of the latest version, with another contract.
func (c *apiRequest) readSchemaBody() (s submittedSchema, err error) {
	var body schemaBody
	if fields, err := c.readBody(&body); err != nil {
		if text := fields["schema"]; hasCode(err, codeUnprocessable) && !bytes.HasPrefix(text, []byte(`"`)) {
			err = errorf(codeUnprocessable, `%s; a schema is sent as an escaped string, such as {"schema":"\"int\""}`, err)
		}
		return s, err
	}
	s = submittedSchema{context: contextOf(c.subject), kind: cmp.Or(body.Type, typeAvro), text: body.Text, references: body.References,
		contract: body.Contract, options: c.parseOptions(), precondition: c.checkAlias}
	registers := c.Pattern == registerPattern
	if registers {
		s.id, s.number = max(int(body.ID), 0), int(body.Version)
	}
	switch {
	case body.PropagateTags:
		return s, errorf(codeUnprocessable, "This registry does not support the field \"propagateSchemaTags\"")
	case body.Deleted && registers:
		return s, errorf(codeUnprocessable, "The field \"deleted\" cannot be true: register the version, and then delete it")
	case body.ID < -1:
		return s, errorf(codeUnprocessable, "The id is not a number between 1 and 2^31-1")
	case body.Version < latest:
		return s, errorf(codeInvalidVersion, "The version is not a number between 1 and 2^31-1")
	case !slices.Contains(schemaTypes, s.kind):
		return s, errorf(codeInvalidSchema, "Invalid schema type %.100s: this registry supports %s", s.kind, strings.Join(schemaTypes, ", "))
	case strings.TrimSpace(s.text) != "":
		return s, s.contract.validateAndNormalize()
	}
	var previous *Version
	if err := c.withFreshState(func(state *State) error { previous = state.latestVersion(c.subject); return nil }); err != nil {
		return s, err
	}
	hasPreviousOfType := previous != nil && (body.Type == "" || body.Type == previous.Schema.Type)
	if !hasPreviousOfType || !registers || s.id != 0 || len(s.references) > 0 {
		return s, errorf(codeInvalidSchema, "Empty schema")
	}
	s.kind, s.text, s.references = previous.Schema.Type, previous.Schema.Text, slices.Clone(previous.Schema.References)
	s.options = document.Stored()
	s.precondition = func(state *State) error {
		if state.latestVersion(c.subject) != previous {
			return errorf(codeStoreFailed, "The latest version of subject '%s' has changed; try again", c.subject)
		}
		return c.checkAlias(state)
	}
	return s, s.contract.validateAndNormalize()
}

// readSubmittedSchema reads and parses the schema in the body.
func (c *apiRequest) readSubmittedSchema() (s submittedSchema, err error) {
	if s, err = c.readSchemaBody(); err != nil {
		return s, err
	}
	var settings Settings
	if err := c.withFreshState(func(state *State) error { settings = state.Settings(c.subject); return nil }); err != nil {
		return s, err
	}
	normalize := c.boolParameter("normalize") || isTrue(settings.Normalize)
	imports, err := c.resolveReferences(&s, normalize)
	if err != nil {
		return s, err
	}
	if err := s.options.CheckSize(s.text, imports); err != nil {
		return s, errorf(codeSchemaTooLarge, "Schema is too large: %s (barnabas.schemas.max.bytes)", err)
	}
	s.options.Lenient = s.options.Lenient || s.id != 0 || isFalse(settings.ValidateNewSchemas)
	busy := c.newWorkLimiter().do(func() {
		text := s.text
		if err = s.read(text, imports, normalize); err == nil {
			return
		}
		err = errorf(codeInvalidSchema, "Invalid schema of type %s, details: %.1000s", s.kind, err)
		if !s.options.Lenient {
			s.options.Lenient = true
			if s.read(text, imports, normalize) == nil {
				s.invalid, err = err, nil
			}
		}
	})
	if err := cmp.Or(busy, err); err != nil {
		return s, err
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

// resolveReferences replaces the version latest in the references of a schema by its number, and returns the schemas that they
// refer to. If normalize is true, it sorts the references.
func (c *apiRequest) resolveReferences(s *submittedSchema, normalize bool) (imports []document.Import, err error) {
	if len(s.references) > maxImports {
		return nil, errorf(codeUnprocessable, "\"references\" has more than %d entries", maxImports)
	}
	for _, r := range s.references {
		if err := checkSubject(s.context, r.Subject, true); err != nil {
			return nil, err
		}
	}
	sent := qualifyReferences(s.context, s.references)
	err = c.withFreshState(func(state *State) error {
		for i, r := range sent {
			if v := state.latestVersion(r.Subject); v != nil && r.Version == latest {
				s.references[i].Version, sent[i].Version = v.Number, v.Number
			}
		}
		if normalize {
			s.references = sortReferences(s.references)
		}
		if err := state.checkReferencesExist(c.subject, s.references, true); err != nil {
			return err
		}
		imports, err = state.imports(s.context, s.references)
		return err
	})
	// Check the permissions only now that the State is refreshed. The check depends on the State, because a caller may also
	// read a version if a subject that it can read refers to that version.
	for _, r := range sent {
		if err := c.checkReadable(r.Subject, r.Version); err != nil {
			return nil, err
		}
	}
	return imports, err
}

// findResolvedSchemas sets given.resolves. An Avro serializer sends the schema of a generated class, which contains the types
// that the registered schema refers to. Nothing is parsed if a version has the schema as it was sent.
func (c *apiRequest) findResolvedSchemas(given *submittedSchema, deleted bool) error {
	if given.kind != typeAvro || len(given.references) > 0 {
		return nil
	}
	var versions []*Version
	c.h.store.View(func(s *State) { versions = s.Versions(c.subject, deleted) })
	if slices.ContainsFunc(versions, func(v *Version) bool { return v.Schema.form == given.form }) {
		return nil
	}
	given.resolves = map[*Schema]bool{}
	for _, v := range versions {
		if v.Schema.Type != typeAvro || len(v.Schema.References) == 0 {
			continue
		}
		err := c.withParsed(v.Schema, func(p parsedSchema) error {
			given.resolves[v.Schema] = digestCanonicalForm(typeAvro, p.(avroContent).ResolvedText(true), nil) == given.form
			return nil
		})
		if hasCode(err, codeInvalidSchema) { // a version that cannot be read is not equal
			err = nil
		}
		if err := cmp.Or(err, c.Context().Err()); err != nil {
			return err
		}
	}
	return nil
}

// lookUpVersionBySchema responds with the version of a subject that has the schema in the body.
func (c *apiRequest) lookUpVersionBySchema() (any, error) {
	if err := authorizeSubject(c.who, acl.Describe, c.subject); err != nil {
		return nil, err
	}
	given, err := c.readSubmittedSchema()
	if err == nil {
		err = c.findResolvedSchemas(&given, c.boolParameter("deleted"))
	}
	if err != nil {
		return nil, err
	}
	return c.findAndShow(func(s *State, deleted bool) *Version { return s.lookUp(c.subject, given, deleted) })
}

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
	given.hides = func(subject string) bool { return !c.mayRead(subject) }
	if given.id != 0 {
		if err := c.importVersion(given); err != nil {
			return nil, err
		}
		return c.showRegistered(given.id, given.number)
	}
	if err := c.findResolvedSchemas(&given, false); err != nil {
		return nil, err
	}
	var known *Version
	if err := c.withFreshState(func(s *State) error { known = s.findRegistered(c.subject, given); return nil }); err != nil {
		return nil, err
	}
	if known != nil {
		return c.showVersion(known)
	}
	if given.invalid != nil {
		return nil, given.invalid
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
	if err != nil {
		return nil, err
	}
	return c.showRegistered(id, given.number)
}

// showRegistered responds with the version that a registration has made. number is the one that the client has asked for.
func (c *apiRequest) showRegistered(id, number int) (any, error) {
	var v *Version
	c.h.store.View(func(s *State) {
		if v, _ = s.Version(c.subject, number, true); v == nil || v.Schema.ID != id {
			v = s.versionWithID(c.subject, id)
		}
	})
	if v == nil {
		return nil, errorf(codeStoreFailed, "The schema was registered, and has been deleted permanently since")
	}
	return c.showVersion(v)
}

// importVersion adds a version with the id that the caller has chosen. That needs the permission to alter the cluster, because
// all subjects of a context share its ids: a caller could otherwise claim ids that appear in the records of other topics,
// or the highest possible id.
func (c *apiRequest) importVersion(given submittedSchema) error {
	if err := c.withFreshState(func(s *State) error { return s.checkMode(c.subject, modeImport) }); err != nil {
		return err
	}
	if err := authorizeGlobalChange(c.who); err != nil {
		return err
	}
	return c.administer(fmt.Sprint("import a schema with the id ", given.id),
		func(s *State) ([]record, error) { return s.planImportVersion(c.subject, given) })
}

// checkCompatibility reports whether a schema is compatible with one version, or with all versions that the subject's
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
	problems, err := c.findIncompatibilities(number)
	verbose := c.boolParameter("verbose")
	if verbose && hasCode(err, codeInvalidSchema) {
		problems, err = []string{err.Error()}, nil
	}
	response := struct {
		Compatible bool     `json:"is_compatible"`
		Messages   []string `json:"messages,omitzero"`
	}{Compatible: len(problems) == 0}
	if verbose {
		response.Messages = append([]string{}, problems...)
	}
	return response, err
}

// findIncompatibilities compares the schema in the body with one version, or with all if number is 0.
func (c *apiRequest) findIncompatibilities(number int) (problems []string, err error) {
	given, err := c.readSubmittedSchema()
	if err := cmp.Or(err, given.invalid); err != nil {
		return nil, err
	}
	var with comparison
	err = c.withFreshState(func(s *State) error {
		earlier := s.Versions(c.subject, false)
		if number != 0 && (number != latest || len(earlier) > 0) { // the first version is always compatible
			v, err := s.Version(c.subject, number, false)
			if err != nil {
				return versionNotFound(number)
			}
			earlier = []*Version{v}
		}
		with = s.comparisonFor(c.subject, given.contract, earlier)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return c.h.store.checkCompatibility(c.Context(), c.newWorkLimiter(), given, with)
}
