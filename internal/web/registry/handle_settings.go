package registry

import (
	"encoding/json"
	"errors"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
)

type levelAnswer struct {
	Level Level `json:"compatibilityLevel"`
}

func (c *apiRequest) getLevel() (any, error) {
	if !isContext(c.subject) {
		if err := authorizeSubject(c.who, acl.Describe, c.subject); err != nil {
			return nil, err
		}
	}
	var level Level
	err := c.withFreshState(func(s *State) error {
		own := false
		level, own = s.Level(c.subject)
		if c.subject != "" && !own && !c.boolParameter("defaultToGlobal") {
			return noSubjectLevelError(c.subject)
		}
		return nil
	})
	return levelAnswer{level}, err
}

// putLevel sets the compatibility level of a subject or a context. If that level is already in effect, the Write right is
// enough, because a Node.js client sets the level after it registers a subject's first schema.
func (c *apiRequest) putLevel() (any, error) {
	fields, err := c.readBody()
	if err != nil {
		return nil, err
	}
	var text string
	for name, value := range fields {
		if name == "compatibility" {
			if err := json.Unmarshal(value, &text); err != nil {
				text = string(value)
			}
		} else if !isEmpty(value) {
			return nil, errorf(codeInvalidLevel, "This registry does not support %.100q", name)
		}
	}
	level, ok := parseLevel(text)
	if !ok {
		return nil, errorf(codeInvalidLevel, "Invalid compatibility level. Valid values are none, backward, forward, full, backward_transitive, forward_transitive, and full_transitive")
	}
	for {
		mayAlter, err := c.checkMaySetLevel(level)
		if err == nil {
			err = c.checkAddition()
		}
		if err != nil {
			return nil, err
		}
		err = c.who.Administer(c.auditResource(), "compatibility="+string(level), func() error {
			return c.change(func(s *State) ([]record, error) {
				if now, _ := s.Level(c.subject); now != level && !mayAlter {
					return nil, errMoved
				}
				if err := s.checkWritable(c.subject); err != nil {
					return nil, err
				}
				return s.planSetLevel(c.subject, level, c.mayUseReservedMemory())
			})
		})
		if !errors.Is(err, errMoved) {
			return struct {
				Level Level `json:"compatibility"`
			}{level}, err
		}
	}
}

// checkMaySetLevel returns an error unless the caller may set a level. If the result checkMayAlterSettings is false, the caller may only set
// the level that is already in effect.
func (c *apiRequest) checkMaySetLevel(level Level) (mayAlter bool, err error) {
	if isContext(c.subject) {
		return true, authorizeGlobalChange(c.who)
	}
	same := false
	if err := c.withFreshState(func(s *State) error { now, _ := s.Level(c.subject); same = now == level; return nil }); err != nil {
		return false, err
	}
	if same && mayWrite(c.who, c.subject) {
		return false, nil
	}
	return true, authorizeSubject(c.who, acl.Alter, c.subject)
}

// checkMayAlterSettings returns an error unless the caller may alter the settings of the subject, or of the whole context.
func (c *apiRequest) checkMayAlterSettings() error {
	if isContext(c.subject) {
		return authorizeGlobalChange(c.who)
	}
	return authorizeSubject(c.who, acl.Alter, c.subject)
}

func (c *apiRequest) deleteLevel() (any, error) {
	if err := c.checkMayAlterSettings(); err != nil {
		return nil, err
	}
	var before Level
	err := c.who.Administer(c.auditResource(), "compatibility=", func() error {
		return c.change(func(s *State) (records []record, err error) {
			if err := s.checkWritable(c.subject); err != nil {
				return nil, err
			}
			before, records, err = s.planRemoveLevel(c.subject)
			return records, err
		})
	})
	return levelAnswer{before}, err
}

type modeAnswer struct {
	Mode string `json:"mode"`
}

func (c *apiRequest) getMode() (any, error) {
	if !isContext(c.subject) {
		if err := authorizeSubject(c.who, acl.Describe, c.subject); err != nil {
			return nil, err
		}
	}
	var mode string
	err := c.withFreshState(func(s *State) error {
		own := false
		mode, own = s.Mode(c.subject)
		if c.subject != "" && !own && !c.boolParameter("defaultToGlobal") {
			return noSubjectModeError(c.subject)
		}
		return nil
	})
	return modeAnswer{mode}, err
}

// putMode sets the mode of a subject or of a context.
func (c *apiRequest) putMode() (any, error) {
	if err := c.checkMayAlterSettings(); err != nil {
		return nil, err
	}
	fields, err := c.readBody()
	if err != nil {
		return nil, err
	}
	var name string
	json.Unmarshal(fields["mode"], &name)
	switch name = strings.ToUpper(name); {
	case name == "FORWARD":
		return nil, errorf(codeNotPermitted, "This registry does not support the mode %s", name)
	case name != modeReadWrite && name != modeReadOnly && name != modeImport && (name != modeReadOnlyOverride || !isContext(c.subject)):
		return nil, errorf(codeInvalidMode, "Invalid mode. Valid values are READWRITE, READONLY and IMPORT, and for all subjects READONLY_OVERRIDE")
	}
	if err := c.checkAddition(); err != nil {
		return nil, err
	}
	return modeAnswer{name}, c.changeMode(name)
}

// deleteMode removes the mode of a subject or of a context, and answers with it.
func (c *apiRequest) deleteMode() (any, error) {
	if err := c.checkMayAlterSettings(); err != nil {
		return nil, err
	}
	var before string
	if err := c.withFreshState(func(s *State) error { before, _ = s.Mode(c.subject); return nil }); err != nil {
		return nil, err
	}
	return modeAnswer{before}, c.changeMode("")
}

func (c *apiRequest) changeMode(name string) error {
	return c.who.Administer(c.auditResource(), "mode="+name, func() error {
		return c.change(func(s *State) ([]record, error) {
			if name == modeImport && !c.boolParameter("force") {
				if err := s.checkImportable(c.subject); err != nil {
					return nil, err
				}
			}
			return s.planSetMode(c.subject, name, c.mayUseReservedMemory())
		})
	})
}
