package registry

import (
	"maps"
	"slices"

	"github.com/barnabas-broker/barnabas/acl"
)

// schemasWithGUIDInPath returns the schemas with the GUID in the path that the caller may read. A schema that it may not read
// is not found, rather than forbidden: a GUID is a digest of the text, so a denial would confirm a guess.
func (c *apiRequest) schemasWithGUIDInPath() (found []*Schema, err error) {
	guid, ok := parseGUID(c.PathValue("guid"))
	if !ok {
		return nil, schemaNotFound()
	}
	var hidden *Schema
	var hiddenSubject string
	err = c.withFreshState(func(s *State) error {
		for _, schema := range s.schemasWithGUID(guid, c.within.context) {
			if schema.isVisibleToCaller("", c.mayRead) {
				found = append(found, schema)
			} else if hidden == nil {
				hidden, hiddenSubject = schema, slices.Min(slices.Collect(maps.Keys(schema.subjects)))
			}
		}
		if found == nil {
			return schemaNotFound() // withFreshState replaces it if the State may be outdated
		}
		return nil
	})
	// This check logs which ACL would allow the request. It passes only if the ACLs are in dry-run mode.
	if found == nil && hidden != nil && authorizeSubject(c.who, acl.Describe, hiddenSubject) == nil {
		return []*Schema{hidden}, nil
	}
	return found, err
}

func (c *apiRequest) getSchemaByGUID() (any, error) {
	found, err := c.schemasWithGUIDInPath()
	if err != nil {
		return nil, err
	}
	return c.show(found[0].toResponse(), found[0], c.within.context)
}

func (c *apiRequest) getIDsByGUID() (any, error) {
	type response struct {
		Context string `json:"context"`
		ID      int    `json:"id"`
	}
	found, err := c.schemasWithGUIDInPath()
	if err != nil && !hasCode(err, codeSchemaNotFound) {
		return nil, err
	}
	list := []response{}
	for _, s := range found {
		list = append(list, response{contextLabel(s.Context), s.ID})
	}
	return list, nil
}
