package registry

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
)

type config struct {
	level Level
	key   []byte
	value map[string]json.RawMessage
}

type mode struct {
	name string
	key  []byte
}

func (s *State) applyConfig(subject string, key, value []byte) error {
	old, had := s.configs[subject]
	if value == nil {
		if had {
			delete(s.configs, subject)
			s.size -= old.size()
		}
		return nil
	}
	var raw map[string]json.RawMessage
	var v struct{ CompatibilityLevel string }
	if err := errors.Join(json.Unmarshal(value, &raw), json.Unmarshal(value, &v)); err != nil {
		return err
	}
	level, ok := parseLevel(v.CompatibilityLevel)
	if !ok && v.CompatibilityLevel != "" {
		return fmt.Errorf("there is no compatibility level %.100q", v.CompatibilityLevel)
	}
	next := config{level, key, raw}
	s.configs[subject] = next
	s.size += next.size()
	if had {
		s.size -= old.size()
	}
	return nil
}

// size returns about how many bytes of memory the config takes.
func (c *config) size() int {
	size := entryBytes + len(c.key)
	for _, field := range c.value {
		size += len(field)
	}
	return size
}

func (s *State) applyMode(subject string, key, value []byte) error {
	_, had := s.modes[subject]
	if value == nil {
		if had {
			delete(s.modes, subject)
			s.size -= entryBytes
		}
		return nil
	}
	var v struct{ Mode string }
	if err := json.Unmarshal(value, &v); err != nil {
		return err
	}
	s.modes[subject] = mode{v.Mode, key}
	if !had {
		s.size += entryBytes
	}
	return nil
}

// Level returns the level that is in force for a subject or a context, and whether it was set there rather than inherited.
// As in Confluent's registry, other contexts do not inherit from the default one.
func (s *State) Level(subject string) (level Level, own bool) {
	level = s.configs[subject].level
	return cmp.Or(level, s.configs[contextOf(subject)].level, s.configs[globalContext].level, Backward), level != ""
}

// Modes that this registry can set. A topic copied from Confluent's registry may contain other modes. Those block all
// changes until one of these modes is set.
const (
	modeReadWrite = "READWRITE"
	modeReadOnly  = "READONLY"
	// modeReadOnlyOverride is set on a context and overrides the modes of its subjects. On the default context it applies
	// to all contexts.
	modeReadOnlyOverride = "READONLY_OVERRIDE"
	modeImport           = "IMPORT" // clients choose the ids
)

// Mode returns the mode that is in force for a subject or a context, and whether it was set there. Modes are inherited like
// levels.
func (s *State) Mode(subject string) (mode string, own bool) {
	context := contextOf(subject)
	for _, above := range [...]string{globalContext, "", context} {
		if s.modes[above].name == modeReadOnlyOverride {
			return modeReadOnlyOverride, above == subject
		}
	}
	mode = s.modes[subject].name
	return cmp.Or(mode, s.modes[context].name, s.modes[globalContext].name, modeReadWrite), mode != ""
}

// checkWritable returns an error unless the mode allows deletions and changes of the compatibility level.
func (s *State) checkWritable(subject string) error {
	return s.checkMode(subject, modeReadWrite, modeImport)
}

// checkMode returns an error unless one of the allowed modes is in effect for the subject.
func (s *State) checkMode(subject string, allowed ...string) error {
	if mode, _ := s.Mode(subject); !slices.Contains(allowed, mode) {
		return errorf(codeNotPermitted, "Subject %s is in %s mode, not in %s mode", subject, mode, allowed[0])
	}
	return nil
}

// checkImportable returns an error if a subject or a context has versions, unless it is in the mode IMPORT already.
func (s *State) checkImportable(subject string) error {
	if mode, _ := s.Mode(subject); mode == modeImport {
		return nil
	}
	names := []string{subject}
	if isContext(subject) {
		names = slices.Collect(maps.Keys(s.subjects))
	}
	for _, name := range names {
		if (name == subject || contextOf(name) == subject || subject == globalContext) && len(s.Versions(name, false)) > 0 {
			return errorf(codeNotPermitted, "Cannot import since found existing subjects; force=true allows it")
		}
	}
	return nil
}

// planSetMode returns the records that set the mode of a subject or of a context. An empty name removes the mode. If mayUseReservedMemory is
// true, the reserved memory may be used; see checkMemoryLimits.
func (s *State) planSetMode(subject, name string, hasTopic bool) ([]record, error) {
	m, ok := s.modes[subject]
	if !ok {
		switch {
		case name == "" && subject == "":
			return nil, nil
		case name == "":
			return nil, noSubjectModeError(subject)
		}
		if err := s.checkMemoryLimits(entryBytes, hasTopic); err != nil {
			return nil, err
		}
		m.key = mustEncode(settingRecordKey("MODE", subject))
	}
	if name == "" {
		return []record{{key: m.key}}, nil
	}
	return append(s.contextRecord(subject), record{m.key, mustEncode(struct {
		Mode string `json:"mode"`
	}{name})}), nil
}

func noSubjectModeError(subject string) *Error {
	return errorf(codeNoSubjectMode, "Subject '%s' does not have subject-level mode configured", subject)
}

// planSetLevel returns the records that set the compatibility level of a subject or of a context. If mayUseReservedMemory is true, the
// reserved memory may be used; see checkMemoryLimits.
func (s *State) planSetLevel(subject string, level Level, hasTopic bool) ([]record, error) {
	c, ok := s.configs[subject]
	if ok && c.level == level {
		return nil, nil
	}
	key, value := c.key, maps.Clone(c.value)
	if !ok {
		if err := s.checkMemoryLimits(entryBytes, hasTopic); err != nil {
			return nil, err
		}
		key, value = mustEncode(settingRecordKey("CONFIG", subject)), map[string]json.RawMessage{}
	}
	value["compatibilityLevel"] = mustEncode(level)
	return append(s.contextRecord(subject), record{key, mustEncode(value)}), nil
}

// settingRecordKey returns the key of a setting of a subject, or of the global one if subject is "".
func settingRecordKey(keyType, subject string) subjectKey {
	if subject == "" {
		return subjectKey{keyType, nil, 0}
	}
	return subjectKey{keyType, &subject, 0}
}

// planRemoveLevel returns the current compatibility level of a subject or a context, and the record that removes it.
func (s *State) planRemoveLevel(subject string) (Level, []record, error) {
	if err := s.checkWritable(subject); err != nil {
		return "", nil, err
	}
	level, _ := s.Level(subject)
	switch c, ok := s.configs[subject]; {
	case ok:
		return level, []record{{key: c.key}}, nil
	case subject == "":
		return level, nil, nil
	}
	return "", nil, noSubjectLevelError(subject)
}

func noSubjectLevelError(subject string) *Error {
	return errorf(codeNoSubjectLevel, "Subject '%s' does not have subject-level compatibility configured", subject)
}
