package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/schema/serde"
)

// Schema is one version of a subject in a schema registry.
type Schema struct {
	Subject string  `json:"subject"`
	Version int     `json:"version"`
	ID      int     `json:"id"`
	Deleted bool    `json:"deleted,omitempty"` // soft-deleted: records can still have its id
	GUID    string  `json:"guid,omitempty"`    // set only if records name the schema by it
	Content Content `json:"content"`
}

// Content is a schema with its data contract. The contract is kept as the registry has sent it, because package sr lacks some of
// its fields, such as the rules by which clients encrypt payloads.
type Content struct {
	Schema     string               `json:"schema"`
	Type       sr.SchemaType        `json:"schemaType,omitempty"`
	References []sr.SchemaReference `json:"references,omitempty"`
	Metadata   map[string]any       `json:"metadata,omitzero"`
	RuleSet    map[string]any       `json:"ruleSet,omitzero"`
}

// registered is a schema as a registry takes and returns it.
type registered struct {
	Content
	ID      int `json:"id,omitempty"`
	Version int `json:"version,omitempty"`
}

func subjectPath(subject string) string { return "/subjects/" + url.PathEscape(subject) }

func (s *Schema) subjectVersion() sr.SubjectVersion {
	return sr.SubjectVersion{Subject: s.Subject, Version: s.Version}
}

// references returns the versions that the schema refers to. A subject that names no context is in that of the schema.
func (s *Schema) references() (all []sr.SubjectVersion) {
	for _, r := range s.Content.References {
		if subjectContextPrefix(r.Subject) == "" {
			r.Subject = subjectContextPrefix(s.Subject) + r.Subject
		}
		all = append(all, sr.SubjectVersion{Subject: strings.TrimPrefix(r.Subject, ":.:"), Version: r.Version})
	}
	return all
}

// subjectContextPrefix returns the prefix of a subject that names its context, such as ":.dev:", or "" if there is none.
func subjectContextPrefix(subject string) string {
	if !strings.HasPrefix(subject, ":.") {
		return ""
	}
	return subject[:strings.IndexByte(subject[1:], ':')+2]
}

// maxSchemaIDs bounds the different ids that are noted for the keys of a topic, and for its values. Binary data that only
// looks like an id, such as a number in eight bytes, can have any number of them.
const maxSchemaIDs = 1000

// schemaIDs is the schema ids and GUIDs of keys (index 0) and of values (index 1).
type schemaIDs [2]map[serde.Name]bool

// add notes the ids of a record, and reports whether one of them is new.
func (s *schemaIDs) add(r *kgo.Record) (isNew bool) {
	for i, part := range [2]serde.Part{serde.KeyOf(r), serde.ValueOf(r)} {
		if part.HasSchema() && !s[i][part.Schema] && len(s[i]) < maxSchemaIDs {
			if s[i] == nil {
				s[i] = map[serde.Name]bool{}
			}
			s[i][part.Schema] = true
			isNew = true
		}
	}
	return isNew
}

func (s *schemaIDs) sorted() []serde.Name {
	ids := slices.AppendSeq(slices.Collect(maps.Keys(s[0])), maps.Keys(s[1]))
	slices.SortFunc(ids, func(a, b serde.Name) int { return cmp.Or(strings.Compare(a.GUID, b.GUID), cmp.Compare(a.ID, b.ID)) })
	return slices.Compact(ids)
}

// idsWithoutSchema returns the ids that none of the schemas has in the default context, and the GUIDs that none has.
func idsWithoutSchema(ids []serde.Name, schemas []Schema) []serde.Name {
	known := map[serde.Name]bool{}
	for _, s := range schemas {
		known[serde.Name{GUID: s.GUID}] = true
		if subjectContextPrefix(s.Subject) == "" {
			known[serde.Name{ID: s.ID}] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(ids), func(id serde.Name) bool { return known[id] })
}

func lackingSchemaWarning(topic string, id serde.Name) string {
	if id.GUID != "" {
		return fmt.Sprintf("records of %s have the schema GUID %s, but its schema was not found in the source's registry", topic, id)
	}
	return fmt.Sprintf("records of %s seem to have the schema id %s, but its schema was not found in the source's registry; "+
		"in another cluster the id can come to mean another schema (name the registry, or add --no-schemas if the data has none)", topic, id)
}

func hasStatus(err error, statuses ...int) bool {
	rejection, ok := errors.AsType[*sr.ResponseError](err)
	return ok && slices.Contains(statuses, rejection.StatusCode)
}

// exportSchemas returns the schemas of a topic whose records have the given ids: all versions of its two subjects, a version
// for each other id, and all that these refer to. Ids that the registry does not know or show are left out.
func (c *Cluster) exportSchemas(ctx context.Context, topic string, ids []serde.Name) ([]Schema, error) {
	if len(ids) == 0 {
		return nil, nil
	}
	e := &schemaExporter{source: c, seen: map[sr.SubjectVersion]bool{}}
	registry, err := c.Registry()
	e.registry = registry
	if registry != nil {
		err = e.addTopic(ctx, topic, ids)
	}
	if err != nil {
		return nil, &Error{What: "cannot read the schemas of " + topic, Err: err, Advice: "Name the registry, or leave the schemas out with --no-schemas."}
	}
	return e.schemas, nil
}

// schemaExporter collects schemas, each after those that it refers to.
type schemaExporter struct {
	source   *Cluster
	registry *sr.Client
	seen     map[sr.SubjectVersion]bool
	schemas  []Schema
}

func (e *schemaExporter) addSubjects(ctx context.Context, subjects ...string) error {
	for _, subject := range subjects {
		limited, cancel := context.WithTimeout(ctx, e.source.Timeout)
		versions, err := e.registry.SubjectVersions(sr.WithParams(limited, sr.ShowDeleted), subject)
		cancel()
		if err != nil && !hasStatus(err, http.StatusNotFound) {
			return err
		}
		for _, version := range versions {
			if err := e.add(ctx, sr.SubjectVersion{Subject: subject, Version: version}); err != nil {
				return err
			}
		}
	}
	return nil
}

func (e *schemaExporter) addTopic(ctx context.Context, topic string, ids []serde.Name) error {
	if err := e.addSubjects(ctx, topic+"-key", topic+"-value"); err != nil {
		return err
	}
	for _, id := range idsWithoutSchema(ids, e.schemas) {
		versions, err := e.versionsOf(ctx, id)
		if len(versions) == 0 {
			if err != nil && !hasStatus(err, http.StatusNotFound, http.StatusForbidden) {
				return err
			}
			continue
		}
		// A version that has been added already is preferred.
		version := versions[max(0, slices.IndexFunc(versions, func(v sr.SubjectVersion) bool { return e.seen[v] }))]
		if err := e.add(ctx, version); err != nil {
			return err
		}
		if id.GUID != "" {
			e.schemas[slices.IndexFunc(e.schemas, func(s Schema) bool { return s.subjectVersion() == version })].GUID = id.GUID
		}
	}
	return nil
}

// versionsOf returns the versions that have a schema. A GUID can have several ids, also in other contexts.
func (e *schemaExporter) versionsOf(ctx context.Context, id serde.Name) (versions []sr.SubjectVersion, err error) {
	ctx, cancel := context.WithTimeout(sr.WithParams(ctx, sr.ShowDeleted), e.source.Timeout)
	defer cancel()
	if id.GUID == "" {
		return e.registry.SchemaVersionsByID(ctx, id.ID)
	}
	ids, err := e.registry.SchemaIDsByGUID(ctx, id.GUID)
	for _, found := range ids {
		more, err := e.registry.SchemaVersionsByID(serde.InContextOf(ctx, ":."+strings.TrimPrefix(found.Context, ".")+":"), found.ID)
		if err != nil && !hasStatus(err, http.StatusNotFound, http.StatusForbidden) {
			return nil, err
		}
		versions = append(versions, more...)
	}
	return versions, err
}

// checkGUID returns an error if records name a schema by a GUID that the registry does not know. A GUID is a digest of the stored
// text, so it changes if a registry stores the schema with another text.
func checkGUID(ctx context.Context, registry *sr.Client, s *Schema) error {
	if s.GUID == "" {
		return nil
	}
	_, err := registry.SchemaByGUID(ctx, s.GUID)
	if hasStatus(err, http.StatusNotFound) {
		return fmt.Errorf("the target's registry has version %d of %s, but not under the GUID %s that records name", s.Version, s.Subject, s.GUID)
	}
	return err
}

func (e *schemaExporter) add(ctx context.Context, v sr.SubjectVersion) error {
	if e.seen[v] {
		return nil
	}
	e.seen[v] = true
	limited, cancel := context.WithTimeout(ctx, e.source.Timeout)
	defer cancel()
	var found registered
	path := fmt.Sprintf("%s/versions/%d", subjectPath(v.Subject), v.Version)
	err := e.registry.Do(limited, http.MethodGet, path, nil, &found)
	isDeleted := hasStatus(err, http.StatusNotFound)
	if isDeleted {
		err = e.registry.Do(sr.WithParams(limited, sr.ShowDeleted), http.MethodGet, path, nil, &found)
	}
	if err != nil {
		return err
	}
	s := Schema{Subject: v.Subject, Version: v.Version, ID: found.ID, Deleted: isDeleted, Content: found.Content}
	for _, r := range s.references() {
		if err := e.add(ctx, r); err != nil {
			return err
		}
	}
	e.schemas = append(e.schemas, s)
	return nil
}

// renameSubjects returns the schemas for a topic that gets another name. Its subjects follow the name, because permissions and
// validation do. A version that another schema refers to also stays under its old subject.
func renameSubjects(schemas []Schema, from, to string) (renamed []Schema) {
	referenced := map[sr.SubjectVersion]bool{}
	for _, s := range schemas {
		for _, r := range s.references() {
			referenced[r] = true
		}
	}
	for _, s := range schemas {
		if s.Subject == from+"-key" || s.Subject == from+"-value" {
			if referenced[s.subjectVersion()] {
				renamed = append(renamed, s)
			}
			s.Subject = to + s.Subject[len(from):]
		}
		renamed = append(renamed, s)
	}
	return renamed
}

const schemaConflictAdvice = "Use a cluster whose registry is empty or has the same ids. " +
	"--no-schemas writes the records anyway; they can then be read with a wrong schema."

// missingSchemas returns the schemas of a topic that the cluster's registry lacks. It returns an error if one of them cannot
// keep its id there, or if the registry knows an id in the records for which the topic brings no schema.
func (c *Cluster) missingSchemas(ctx context.Context, t *Topic, ids []serde.Name) (missing []Schema, err error) {
	if len(ids) == 0 && len(t.Schemas) == 0 {
		return nil, nil
	}
	what := "cannot keep the schema ids of " + t.Name
	registry, err := c.Registry()
	switch {
	case err != nil:
		return nil, &Error{What: what, Err: err, Advice: "Name the target's registry, or leave the schemas out with --no-schemas."}
	case registry == nil && len(t.Schemas) > 0:
		return nil, &Error{What: what, Why: "the target cluster has no schema registry",
			Advice: "Switch it on with barnabas.http.listeners, name another registry, or leave the schemas out with --no-schemas."}
	case registry == nil:
		return nil, nil
	}
	for _, id := range idsWithoutSchema(ids, t.Schemas) {
		if id.GUID != "" { // it cannot mean another schema
			continue
		}
		limited, cancel := context.WithTimeout(ctx, c.Timeout)
		_, err := registry.SchemaByID(limited, id.ID)
		cancel()
		if err == nil {
			why := fmt.Sprintf("its records seem to have the id %s, whose schema is not known, and the target's registry has a schema with that id", id)
			return nil, &Error{What: what, Why: why, Advice: "If it is the correct schema, or the data has none, add --no-schemas."}
		}
		if !hasStatus(err, http.StatusNotFound) {
			return nil, &Error{What: what, Err: err, Advice: schemaConflictAdvice}
		}
	}
	for _, s := range t.Schemas {
		limited, cancel := context.WithTimeout(ctx, c.Timeout)
		exists, err := isAlreadyImported(limited, registry, &s)
		cancel()
		if err != nil {
			return nil, &Error{What: what, Err: err, Advice: schemaConflictAdvice}
		}
		if !exists {
			missing = append(missing, s)
		}
	}
	return missing, nil
}

// schemasToImport is like missingSchemas, but also returns an error if the client may not import them.
func (c *Cluster) schemasToImport(ctx context.Context, t *Topic, ids []serde.Name) ([]Schema, error) {
	missing, err := c.missingSchemas(ctx, t, ids)
	if len(missing) == 0 {
		return nil, err
	}
	return missing, c.checkMayAlter(ctx, "cannot keep the schema ids of "+t.Name)
}

// hasRegistryFor reports whether a topic brings schemas and the cluster has a registry, even one that cannot be reached.
func (c *Cluster) hasRegistryFor(t *Topic) bool {
	if len(t.Schemas) == 0 {
		return false
	}
	registry, err := c.Registry()
	return registry != nil || err != nil
}

// importMissingSchemas imports the schemas of some topics that the registry lacks although the topic _schemas has been written: the
// registry of the source or of the target keeps its schemas elsewhere. A cluster without a registry is left as it is.
func (c *Cluster) importMissingSchemas(ctx context.Context, set []*transfer) ([]Schema, error) {
	found := make([][]Schema, len(set))
	errs := ops.Concurrently(set, func(i int, t *transfer) (err error) {
		if c.hasRegistryFor(&t.Topic) {
			found[i], err = c.schemasToImport(ctx, &t.Topic, nil)
		}
		return err
	})
	if err := cmp.Or(errs...); err != nil {
		return nil, err
	}
	missing := joinSchemas(found)
	if err := c.importSchemas(ctx, missing); err != nil {
		return nil, err
	}
	return missing, nil
}

// joinSchemas returns the schemas of several topics in their order, and each version once.
func joinSchemas(byTopic [][]Schema) (all []Schema) {
	index := map[sr.SubjectVersion]int{}
	for _, s := range slices.Concat(byTopic...) {
		i, isKnown := index[s.subjectVersion()]
		if !isKnown {
			index[s.subjectVersion()] = len(all)
			all = append(all, s)
		} else if s.GUID != "" {
			all[i].GUID = s.GUID
		}
	}
	return all
}

// splitByReferences returns the versions of each subject that refers to no schema, and those of all other subjects. The former
// depend on nothing but the earlier versions of their subject. Both keep their order.
func splitByReferences(schemas []Schema) (independent [][]Schema, referring []Schema) {
	refers, index := map[string]bool{}, map[string]int{}
	for _, s := range schemas {
		refers[s.Subject] = refers[s.Subject] || len(s.Content.References) > 0
	}
	for _, s := range schemas {
		i, isKnown := index[s.Subject]
		switch {
		case refers[s.Subject]:
			referring = append(referring, s)
		case isKnown:
			independent[i] = append(independent[i], s)
		default:
			index[s.Subject] = len(independent)
			independent = append(independent, []Schema{s})
		}
	}
	return independent, referring
}

// isAlreadyImported reports whether a registry has a version already. It returns an error if the version or its id means something
// else there. Callers check the versions that s refers to as well, so equal references mean equal schemas.
func isAlreadyImported(ctx context.Context, registry *sr.Client, s *Schema) (exists bool, err error) {
	withDeleted := sr.WithParams(ctx, sr.ShowDeleted)
	version, err := registry.SchemaByVersion(withDeleted, s.Subject, s.Version)
	if exists = err == nil; !exists && !hasStatus(err, http.StatusNotFound) {
		return false, err
	}
	if exists && version.ID != s.ID {
		return false, fmt.Errorf("version %d of %s has the id %d in the source, and %d in the target", s.Version, s.Subject, s.ID, version.ID)
	}
	var there Content
	err = registry.Do(serde.InContextOf(ctx, s.Subject), http.MethodGet, fmt.Sprint("/schemas/ids/", s.ID), nil, &there)
	if err != nil && !hasStatus(err, http.StatusNotFound) {
		return false, err
	}
	if err == nil && (!reflect.DeepEqual(there.Metadata, s.Content.Metadata) || !reflect.DeepEqual(there.RuleSet, s.Content.RuleSet)) {
		return false, fmt.Errorf("the id %d of %s belongs to a schema with other metadata or rules in the target", s.ID, s.Subject)
	}
	if err == nil && (there.Schema != s.Content.Schema || there.Type != s.Content.Type || !slices.Equal(there.References, s.Content.References)) {
		// A registry may have stored the same schema with another text. It then finds the schema under its subject.
		var found registered
		if err := registry.Do(withDeleted, http.MethodPost, subjectPath(s.Subject), s.Content, &found); err != nil || found.ID != s.ID {
			return false, fmt.Errorf("the id %d of %s belongs to another schema in the target", s.ID, s.Subject)
		}
	}
	if exists {
		return true, checkGUID(ctx, registry, s)
	}
	mode := registry.Mode(sr.WithParams(ctx, sr.DefaultToGlobal), s.Subject)[0]
	if mode.Err == nil && mode.Mode != sr.ModeReadWrite && mode.Mode != sr.ModeImport {
		return false, fmt.Errorf("the subject %s is in the mode %v in the target", s.Subject, mode.Mode)
	}
	return false, mode.Err
}

// importSchemas registers schemas with their ids and versions. The registry rejects an id that has been taken since the check.
func (c *Cluster) importSchemas(ctx context.Context, schemas []Schema) error {
	if len(schemas) == 0 {
		return nil
	}
	registry, err := c.Registry()
	if err != nil {
		return err
	}
	inOrder := func(some []Schema) error {
		for _, s := range some {
			if err := ctx.Err(); err != nil {
				return err
			}
			if err := c.importSchema(ctx, registry, &s); err != nil {
				return &Error{What: fmt.Sprintf("cannot import version %d of %s with the id %d, so no record with it was written", s.Version, s.Subject, s.ID), Err: err}
			}
		}
		return nil
	}
	independent, referring := splitByReferences(schemas)
	errs := ops.Concurrently(independent, func(_ int, versions []Schema) error { return inOrder(versions) })
	if err := cmp.Or(errs...); err != nil {
		return err
	}
	if err := inOrder(referring); err != nil {
		return err
	}
	// A deleted version cannot be referred to, so deletions come last, and those of referring schemas first.
	for _, s := range slices.Backward(schemas) {
		if !s.Deleted {
			continue
		}
		limited, cancel := context.WithTimeout(ctx, c.Timeout)
		err := ops.MarkSchemaDeleted(limited, registry, s.Subject, s.Version)
		cancel()
		if err != nil {
			return err
		}
	}
	return nil
}

// importSchema registers one schema with its id. An interrupt does not end it, because that could leave the subject in the mode IMPORT.
func (c *Cluster) importSchema(ctx context.Context, registry *sr.Client, s *Schema) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 4*c.Timeout)
	defer cancel()
	if err := ops.ImportSchema(ctx, registry, s.Subject, s.ID, registered{Content: s.Content, ID: s.ID, Version: s.Version}); err != nil {
		return err
	}
	return checkGUID(ctx, registry, s)
}
