package registry

import (
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
)

// getConfig responds with the settings of a subject or a context, and with the level that is in force there. With
// defaultToGlobal the response has all settings that are in force.
func (c *apiRequest) getConfig() (any, error) {
	if err := c.checkMayReadSettings(); err != nil {
		return nil, err
	}
	var response Settings
	err := c.withFreshState(func(s *State) error {
		own, ok := s.ownSettings(c.subject)
		switch {
		case c.boolParameter("defaultToGlobal"):
			response = s.Settings(c.subject)
		case ok:
			response = own
		default:
			return errorf(codeNoSubjectLevel, "Subject '%s' does not have subject-level compatibility configured", c.subject)
		}
		return nil
	})
	return response, err
}

// configBody is the body of PUT /config, and of its response. There the level has another name than in GET /config.
type configBody struct {
	Compatibility *Level `json:"compatibility,omitempty"`
	Settings
}

// readConfigUpdate returns the settings that the body changes, as they are stored. A nil value removes its setting.
func (c *apiRequest) readConfigUpdate() (update map[string]json.RawMessage, alias string, err error) {
	var body configBody
	fields, err := c.readBody(&body)
	if err != nil {
		return nil, "", err
	}
	if body.Compatibility != nil || body.Level != "" {
		level, ok := parseLevel(string(*cmp.Or(body.Compatibility, &body.Level)))
		if !ok || (body.Level != "" && !strings.EqualFold(string(body.Level), string(level))) {
			return nil, "", errorf(codeInvalidLevel,
				"Invalid compatibility level. Valid values are none, backward, forward, full, backward_transitive, forward_transitive, and full_transitive")
		}
		body.Level = level
	}
	if err := body.Settings.validate(c.subject); err != nil {
		return nil, "", err
	}
	if value, ok := fields["compatibility"]; ok {
		fields["compatibilityLevel"] = value
	}
	var stored map[string]json.RawMessage
	if err := json.Unmarshal(mustEncode(body.Settings), &stored); err != nil {
		return nil, "", err
	}
	update = map[string]json.RawMessage{}
	for name := range fieldsByName(reflect.ValueOf(body.Settings)) {
		if _, isGiven := fields[name]; isGiven {
			update[name] = stored[name]
		}
	}
	return update, body.Alias, nil
}

// putConfig changes the settings that the body names, of a subject or a context. If it only sets the level that is already in
// effect, the Write permission is enough, because a Node.js client sets the level after it registers a subject's first schema.
func (c *apiRequest) putConfig() (any, error) {
	if isContext(c.subject) || !mayWrite(c.who, c.subject) { // before the body is decoded
		if err := c.checkMayAlterSettings(); err != nil {
			return nil, err
		}
	}
	update, alias, err := c.readConfigUpdate()
	if err != nil {
		return nil, err
	}
	for {
		mayAlter, err := c.checkMayUpdateConfig(update, alias)
		if err == nil {
			err = c.checkAddition()
		}
		if err != nil {
			return nil, err
		}
		var response configBody
		err = c.administer(describeConfigUpdate(update), func(s *State) (records []record, err error) {
			if !mayAlter && !s.keepsSettings(c.subject, update) {
				return nil, errMoved
			}
			response.Settings, records, err = s.planUpdateConfig(c.subject, update, c.mayUseReservedMemory())
			return records, err
		})
		if !errors.Is(err, errMoved) {
			if response.Level != "" {
				response.Compatibility, response.Level = new(response.Level), ""
			}
			return response, err
		}
	}
}

// describeConfigUpdate returns an update for the audit log. It leaves out metadata and rules, which can be sensitive.
func describeConfigUpdate(update map[string]json.RawMessage) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(update)) {
		switch value := strings.Trim(string(update[name]), `"`); {
		case name == "compatibilityLevel":
			parts = append(parts, "compatibility="+value)
		case strings.HasPrefix(value, "{"):
			parts = append(parts, name+"={...}")
		default:
			parts = append(parts, name+"="+value)
		}
	}
	return strings.Join(parts, " ")
}

// checkMayUpdateConfig returns an error unless the caller may make an update. If mayAlter is false, the caller may make it only
// while it changes nothing that is in force. An alias needs the permission to alter its target too, because it directs the changes
// and deletions of other users there.
func (c *apiRequest) checkMayUpdateConfig(update map[string]json.RawMessage, alias string) (mayAlter bool, err error) {
	if isContext(c.subject) {
		return true, authorizeGlobalChange(c.who)
	}
	same := false
	if err := c.withFreshState(func(s *State) error { same = s.keepsSettings(c.subject, update); return nil }); err != nil {
		return false, err
	}
	if same && mayWrite(c.who, c.subject) {
		return false, nil
	}
	if err := authorizeSubject(c.who, acl.Alter, c.subject); err != nil || alias == "" {
		return true, err
	}
	return true, authorizeSubject(c.who, acl.Alter, qualifySubject(contextOf(c.subject), alias))
}

// checkMayReadSettings returns an error unless the caller may read the settings of the subject. Those of a context are public.
func (c *apiRequest) checkMayReadSettings() error {
	if isContext(c.subject) {
		return nil
	}
	return authorizeSubject(c.who, acl.Describe, c.subject)
}

// checkMayAlterSettings returns an error unless the caller may alter the settings of the subject, or of the whole context.
func (c *apiRequest) checkMayAlterSettings() error {
	if isContext(c.subject) {
		return authorizeGlobalChange(c.who)
	}
	return authorizeSubject(c.who, acl.Alter, c.subject)
}

// deleteConfig removes all settings of a subject or of a context, and responds with them.
func (c *apiRequest) deleteConfig() (any, error) {
	if err := c.checkMayAlterSettings(); err != nil {
		return nil, err
	}
	var before Settings
	err := c.administer("compatibility=", func(s *State) (records []record, err error) {
		before, records, err = s.planRemoveConfig(c.subject)
		return records, err
	})
	return before, err
}

// modeBody is a mode in a request or a response.
type modeBody struct {
	Mode *string `json:"mode"` // nil for none
}

func (c *apiRequest) getMode() (any, error) {
	if err := c.checkMayReadSettings(); err != nil {
		return nil, err
	}
	var mode string
	err := c.withFreshState(func(s *State) error {
		own := false
		mode, own = s.Mode(c.subject)
		if !own && !hasDefaults(c.subject) && !c.boolParameter("defaultToGlobal") {
			return errorf(codeNoSubjectMode, "Subject '%s' does not have subject-level mode configured", c.subject)
		}
		return nil
	})
	return modeBody{&mode}, err
}

// putMode sets the mode of a subject or of a context. A body without a mode removes it.
func (c *apiRequest) putMode() (any, error) {
	if err := c.checkMayAlterSettings(); err != nil {
		return nil, err
	}
	var body modeBody
	if _, err := c.readBody(&body); err != nil {
		return nil, err
	}
	if body.Mode == nil {
		return body, c.administer("mode=", func(s *State) ([]record, error) { return s.modeRemovals(c.subject, false), nil })
	}
	name := strings.ToUpper(*body.Mode)
	switch {
	case name == "FORWARD" && c.subject == globalContext:
		return nil, errorf(codeNotPermitted, "This registry does not support the mode %s", name)
	case name == "FORWARD":
		return nil, errorf(codeInvalidMode, "Forward mode only supported on global level")
	case name != modeReadWrite && name != modeReadOnly && name != modeImport && (name != modeReadOnlyOverride || !isContext(c.subject)):
		return nil, errorf(codeInvalidMode, "Invalid mode. Valid values are READWRITE, READONLY and IMPORT, and for all subjects READONLY_OVERRIDE")
	}
	if err := c.checkAddition(); err != nil {
		return nil, err
	}
	return modeBody{&name}, c.administer("mode="+name, func(s *State) ([]record, error) {
		if name == modeImport && !c.boolParameter("force") {
			if err := s.checkImportable(c.subject); err != nil {
				return nil, err
			}
		}
		return s.planSetMode(c.subject, name, c.mayUseReservedMemory())
	})
}

// deleteMode removes the mode of a subject or of a context, and responds with it. With recursive, it removes the modes of the
// context's subjects too.
func (c *apiRequest) deleteMode() (any, error) {
	if err := c.checkMayAlterSettings(); err != nil {
		return nil, err
	}
	recursive, note := c.boolParameter("recursive"), ""
	if recursive {
		note = " (recursive)"
	}
	var before modeBody
	err := c.administer("mode="+note, func(s *State) ([]record, error) {
		switch own, ok := s.modes[c.subject]; {
		case ok:
			before.Mode = &own.name
		case hasDefaults(c.subject):
			before.Mode = new(modeReadWrite)
		case !recursive:
			return nil, subjectNotFound(c.subject)
		}
		return s.modeRemovals(c.subject, recursive), nil
	})
	return before, err
}
