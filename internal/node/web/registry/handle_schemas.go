package registry

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
)

// checkReadable returns an error unless the caller may read the given version of the subject. [apiRequest.findRequestedVersion] explains the rule.
func (c *apiRequest) checkReadable(subject string, number int) error {
	if mayReadSubject(c.who, subject) {
		return nil
	}
	readable := false
	c.h.store.View(func(s *State) {
		if v, err := s.Version(subject, number, true); err == nil {
			readable = s.isUsedBy(v, c.mayRead)
		}
	})
	if readable {
		return nil
	}
	return authorizeSubject(c.who, acl.Describe, subject)
}

// wantsDeleted returns whether the request asks for deleted versions, and whether it asks only for those.
func (c *apiRequest) wantsDeleted() (deleted, only bool) {
	only = c.boolParameter("deletedOnly")
	return only || c.boolParameter("deleted"), only
}

func (c *apiRequest) listSubjects() (any, error) {
	selects := c.subjectFilter(anyContext)
	deleted, only := c.wantsDeleted()
	var names []string
	err := c.withFreshState(func(s *State) error {
		names = slices.DeleteFunc(s.Subjects(deleted), func(name string) bool {
			return !selects(name) || (only && len(s.Versions(name, false)) > 0) || !mayReadSubject(c.who, name)
		})
		return nil
	})
	return paginate(c, names), err
}

func (c *apiRequest) listVersions() (any, error) {
	if err := authorizeSubject(c.who, acl.Describe, c.subject); err != nil {
		return nil, err
	}
	deleted, only := c.wantsDeleted()
	var numbers []int
	err := c.withFreshState(func(s *State) error {
		if len(s.Versions(c.subject, deleted)) == 0 {
			return subjectNotFound(c.subject)
		}
		for _, v := range s.Versions(c.subject, true) {
			switch {
			case v.Deleted && c.boolParameter("deletedAsNegative"):
				numbers = append(numbers, -v.Number)
			case v.Deleted && deleted, !v.Deleted && !only:
				numbers = append(numbers, v.Number)
			}
		}
		return nil
	})
	return paginate(c, numbers), err
}

// findRequestedVersion returns the version with the number in the path. The caller may read it if it may describe the subject, or another
// subject whose schema refers to this version, because that schema is unusable without the version.
func (c *apiRequest) findRequestedVersion(deleted bool) (v *Version, err error) {
	number, err := c.versionInPath()
	if err != nil {
		return nil, err
	}
	readable := mayReadSubject(c.who, c.subject)
	err = c.withFreshState(func(s *State) error {
		v, err = s.Version(c.subject, number, deleted)
		readable = readable || (err == nil && s.isUsedBy(v, c.mayRead))
		return err
	})
	if !readable { // deny in the same way whether or not the version exists
		if err := authorizeSubject(c.who, acl.Describe, c.subject); err != nil {
			return nil, err
		}
	}
	return v, err
}

func (c *apiRequest) getVersion() (any, error) {
	v, err := c.findRequestedVersion(c.boolParameter("deleted"))
	if err != nil {
		return nil, err
	}
	return c.showVersion(v)
}

// getVersionText responds with the text of the schema alone.
func (c *apiRequest) getVersionText() (any, error) {
	v, err := c.findRequestedVersion(c.boolParameter("deleted"))
	if err != nil {
		return nil, err
	}
	a, err := c.showVersion(v)
	return plainText(a.Text), err
}

// getLatestWithMetadata responds with the newest version whose metadata has all the properties in the query.
func (c *apiRequest) getLatestWithMetadata() (any, error) {
	if err := authorizeSubject(c.who, acl.Describe, c.subject); err != nil {
		return nil, err
	}
	keys, values := c.query["key"], c.query["value"]
	if len(keys) != len(values) {
		return nil, errorf(codeUnprocessable, "Each parameter \"key\" needs one parameter \"value\"")
	}
	hasAll := func(m *Metadata) bool {
		for i, key := range keys {
			if value, ok := m.Properties[key]; !ok || value != values[i] {
				return false
			}
		}
		return true
	}
	return c.findAndShow(func(s *State, deleted bool) *Version {
		for _, v := range slices.Backward(s.Versions(c.subject, deleted)) {
			if m := v.Schema.Metadata; m != nil && hasAll(m) {
				return v
			}
		}
		return nil
	})
}

// findAndShow responds with the version of the request's subject that find returns, or with an error if that is nil.
func (c *apiRequest) findAndShow(find func(s *State, deleted bool) *Version) (any, error) {
	deleted, _ := c.wantsDeleted()
	var found *Version
	err := c.withFreshState(func(s *State) error {
		if len(s.Versions(c.subject, deleted)) == 0 {
			return subjectNotFound(c.subject)
		}
		if found = find(s, deleted); found == nil {
			return schemaNotFound()
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return c.showVersion(found)
}

func (c *apiRequest) getReferencedBy() (any, error) {
	v, err := c.findRequestedVersion(c.PathValue("version") != "latest" && c.PathValue("version") != "-1")
	if err != nil {
		return nil, err
	}
	ids := []int{}
	c.h.store.View(func(s *State) {
		for _, by := range s.referencedBy(v, c.boolParameter("deleted")) {
			if c.mayRead(by.Subject) { // as in Confluent's registry, the id may be of another context
				ids = append(ids, by.Schema.ID)
			}
		}
	})
	slices.Sort(ids)
	return paginate(c, slices.Compact(ids)), nil
}

// listSchemas responds with the versions of the selected subjects. With the parameter aliases, a selected alias selects its target.
func (c *apiRequest) listSchemas() (any, error) {
	selects := c.subjectFilter("")
	deleted, only := c.wantsDeleted()
	ruleType := c.query.Get("ruleType")
	list := schemaList{aliases: map[string][]string{}}
	err := c.withFreshState(func(s *State) error {
		if c.boolParameter("aliases") {
			for _, name := range slices.Sorted(maps.Keys(s.configs)) {
				if target := s.followAlias(name); target != name && selects(name) && c.mayRead(name) {
					list.aliases[target] = append(list.aliases[target], name)
				}
			}
		}
		for _, name := range s.Subjects(deleted) {
			if (!selects(name) && list.aliases[name] == nil) || !c.mayRead(name) {
				continue
			}
			versions := s.Versions(name, deleted)
			if c.boolParameter("latestOnly") {
				versions = versions[len(versions)-1:]
			}
			for _, v := range versions {
				hasRule := ruleType == "" || slices.ContainsFunc(v.Schema.RuleSet.all(), func(r Rule) bool { return r.Type == ruleType })
				if hasRule && (v.Deleted || !only) {
					list.versions = append(list.versions, v)
				}
			}
		}
		return nil
	})
	list.versions = paginate(c, list.versions)
	return list, err
}

// subjectInQuery returns the subject or the context that the parameter subject names, after its alias.
func (c *apiRequest) subjectInQuery(s *State) string {
	subject := qualifySubject(c.within.context, c.query.Get("subject"))
	if target := s.followAlias(subject); target != subject && c.mayRead(subject) {
		return target
	}
	return subject
}

// schemaInPath returns the schema with the id in the path; see State.readableSchemas. The schema of an id never changes, so the topic is
// not read if the current State settles the response. That is the case if the requested context has the id, the caller may see
// the schema, and no schema in another context could take precedence.
func (c *apiRequest) schemaInPath() (*Schema, error) {
	id, err := strconv.Atoi(c.PathValue("id"))
	if err != nil {
		return nil, errorf(codeNotFound, "HTTP 404 Not Found")
	}
	asked := c.query.Get("subject")
	var subject string
	var found []*Schema
	var isOwn, isCertain bool
	look := func(s *State) {
		subject = c.subjectInQuery(s)
		context := contextOf(subject)
		searches := asked != "" && context == "" && !c.within.isGiven && !strings.HasPrefix(asked, contextMark)
		found = s.readableSchemas(id, subject, searches, c.mayRead)
		isOwn = len(found) == 1 && found[0].Context == context
		isCertain = isOwn && (!searches || found[0].subjects[subject])
	}
	if c.h.store.IsLoaded() {
		c.h.store.View(look)
	}
	if isCertain {
		return found[0], nil
	}
	if err := c.refresh(); err != nil && !isOwn { // if the topic is unreadable, a match in the requested context will do
		return nil, err
	}
	c.h.store.View(look)
	switch len(found) {
	case 0:
		return c.denyHiddenSchema(id, subject)
	case 1:
		return found[0], nil
	}
	return nil, errorf(codeInvalidSubject,
		"The id %d has different schemas in the contexts %s and %s: name the context in the subject or in the address of the registry",
		id, contextLabel(found[0].Context), contextLabel(found[1].Context))
}

// denyHiddenSchema handles a request for an id that belongs to no subject that the caller may see. It returns an error, unless
// the ACLs are in dry-run mode.
func (c *apiRequest) denyHiddenSchema(id int, subject string) (found *Schema, err error) {
	c.h.store.View(func(s *State) {
		if found = s.idSpaceOf(contextOf(subject)).schemas[id]; found != nil && !found.subjects[subject] {
			subject = slices.Min(slices.Collect(maps.Keys(found.subjects)))
		}
	})
	if found == nil {
		return nil, schemaNotFound()
	}
	if err := authorizeSubject(c.who, acl.Describe, subject); err != nil { // logs which ACL would allow it
		// do not reveal the subjects' names
		return nil, errorf(codeForbidden, "User is denied operation %s on all subjects with the schema %d", acl.Describe.Name(), id)
	}
	return found, nil
}

func (c *apiRequest) getSchema() (any, error) {
	s, err := c.schemaInPath()
	if err != nil {
		return nil, err
	}
	a := s.toResponse()
	c.h.store.View(func(state *State) {
		if v := state.versionOfSchema(s, c.subjectInQuery(state), c.mayRead); v != nil {
			a = v.toResponse()
			a.ID = 0 // the client has named it
		}
	})
	if a, err = c.show(a, s, contextOf(qualifySubject(c.within.context, c.query.Get("subject")))); err != nil {
		return nil, err
	}
	if c.boolParameter("fetchMaxId") {
		c.h.store.View(func(state *State) { a.MaxID = state.idSpaceOf(s.Context).maxID })
	}
	if c.boolParameter("includeSubjects") { // Karapace's REST proxy sets this parameter, and fails without the list
		a.Subjects, err = c.subjectsWithSchemaID()
	}
	return a, err
}

func (c *apiRequest) getSchemaText() (any, error) {
	s, err := c.schemaInPath()
	if err != nil {
		return nil, err
	}
	text, err := c.formatSchema(s, c.query.Get("format"))
	return plainText(text), err
}

// versionsWithSchemaID returns the versions whose schema has the id given in the request path. It omits subjects that the caller may
// not see.
func (c *apiRequest) versionsWithSchemaID() (list []*Version, err error) {
	found, err := c.schemaInPath()
	if err != nil {
		return nil, err
	}
	deleted, _ := c.wantsDeleted()
	err = c.withFreshState(func(s *State) error {
		for _, name := range slices.Sorted(maps.Keys(found.subjects)) {
			if !mayReadSubject(c.who, name) {
				continue
			}
			for _, v := range s.Versions(name, deleted) {
				if v.Schema.ID == found.ID {
					list = append(list, v)
				}
			}
		}
		return nil
	})
	return list, err
}

// subjectsWithSchemaID returns the subjects of the versions that versionsWithSchemaID returns.
func (c *apiRequest) subjectsWithSchemaID() ([]string, error) {
	versions, err := c.versionsWithSchemaID()
	names := []string{}
	for _, v := range versions {
		names = append(names, v.Subject)
	}
	return slices.Compact(names), err
}

func (c *apiRequest) getSchemaSubjects() (any, error) {
	names, err := c.subjectsWithSchemaID()
	return paginate(c, names), err
}

func (c *apiRequest) getSchemaVersions() (any, error) {
	type response struct {
		Subject string `json:"subject"`
		Version int    `json:"version"`
	}
	versions, err := c.versionsWithSchemaID()
	var list []response
	for _, v := range versions {
		list = append(list, response{v.Subject, v.Number})
	}
	return paginate(c, list), err
}

func (c *apiRequest) deleteSubject() (any, error) {
	if err := authorizeSubject(c.who, acl.Delete, c.subject); err != nil {
		return nil, err
	}
	var numbers []int
	forGood := c.boolParameter("permanent")
	err := c.administer(deleteActionName(forGood), func(s *State) (records []record, err error) {
		numbers, records, err = s.planDeleteSubject(c.subject, forGood)
		return records, err
	})
	return numbers, c.explainHiddenReferences(err)
}

// explainHiddenReferences adds to the error of a deletion that subjects which the caller may not read refer to the schema, if that
// is so. The caller cannot find these subjects, so the log names them for an administrator.
func (c *apiRequest) explainHiddenReferences(err error) error {
	const maxLogged = 10
	rejected, ok := errors.AsType[*referencedError](err)
	if !ok {
		return err
	}
	var hidden []string
	for _, v := range rejected.by {
		if len(hidden) < maxLogged && !mayReadSubject(c.who, v.Subject) {
			hidden = append(hidden, fmt.Sprintf("%s version %d", v.Subject, v.Number))
		}
	}
	if len(hidden) == 0 {
		return rejected.response
	}
	if skipped, ok := c.who.Context.LogLimiter.Allow(c.who.Principal.String(), "hidden references", c.subject, time.Now()); ok {
		c.h.logger.Info("a schema is not deleted, because subjects that the caller may not read refer to it",
			"subject", c.subject, "principal", c.who.Principal.String(), "referencedBy", hidden, "repeated", skipped)
	}
	return errorf(codeReferenced,
		"%s Subjects that you may not read refer to it. The broker's log names them, and an administrator can delete them.", rejected.response.Message)
}

func deleteActionName(forGood bool) string {
	if forGood {
		return "delete permanently"
	}
	return "delete"
}

func (c *apiRequest) deleteVersion() (any, error) {
	if err := authorizeSubject(c.who, acl.Delete, c.subject); err != nil {
		return nil, err
	}
	number, err := c.versionInPath()
	if err != nil {
		return nil, err
	}
	forGood := c.boolParameter("permanent")
	deleted := 0
	err = c.administer(deleteActionName(forGood)+" version "+c.PathValue("version"), func(s *State) (records []record, err error) {
		deleted, records, err = s.planDeleteVersion(c.subject, number, forGood)
		return records, err
	})
	return deleted, c.explainHiddenReferences(err)
}
