package registry

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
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

// GlobalLevel returns the level of subjects that have none of their own.
func (s *State) GlobalLevel() Level { return cmp.Or(s.configs[""].level, Backward) }

// Level returns the level that is in force for a subject, and whether it is the subject's own.
func (s *State) Level(subject string) (level Level, own bool) {
	if c := s.configs[subject]; c.level != "" {
		return c.level, true
	}
	return s.GlobalLevel(), false
}

// Modes that this registry can set. Others come from a topic of Confluent's registry; then nothing can be changed
// until one of these is set.
const (
	modeReadWrite        = "READWRITE"
	modeReadOnly         = "READONLY"
	modeReadOnlyOverride = "READONLY_OVERRIDE" // only global; it also holds for subjects with a mode of their own
)

// Mode returns the mode of a subject, or the global one if subject is "", and whether it is the subject's own. Changes
// are possible only in the mode READWRITE.
func (s *State) Mode(subject string) (mode string, own bool) {
	global := cmp.Or(s.modes[""].name, modeReadWrite)
	if m := s.modes[subject].name; m != "" && global != modeReadOnlyOverride {
		return m, true
	}
	return global, false
}

func (s *State) checkWritable(subject string) error {
	if mode, _ := s.Mode(subject); mode != modeReadWrite {
		return errorf(codeNotPermitted, "Subject %s is in %s mode", subject, mode)
	}
	return nil
}

// setMode returns the record that sets the mode of a subject, or the global mode if subject is "". An empty mode removes
// it. For hasTopic see checkRoom.
func (s *State) setMode(subject, name string, hasTopic bool) ([]record, error) {
	m, ok := s.modes[subject]
	if !ok {
		switch {
		case name == "" && subject == "":
			return nil, nil
		case name == "":
			return nil, noSubjectMode(subject)
		}
		if err := s.checkRoom(entryBytes, hasTopic); err != nil {
			return nil, err
		}
		m.key = mustEncode(keyOf("MODE", subject))
	}
	if name == "" {
		return []record{{key: m.key}}, nil
	}
	return []record{{m.key, mustEncode(struct {
		Mode string `json:"mode"`
	}{name})}}, nil
}

func noSubjectMode(subject string) *Error {
	return errorf(codeNoSubjectMode, "Subject '%s' does not have subject-level mode configured", subject)
}

// setLevel returns the record that sets the level of a subject, or the global level if subject is "". For hasTopic see
// checkRoom.
func (s *State) setLevel(subject string, level Level, hasTopic bool) ([]record, error) {
	c, ok := s.configs[subject]
	if ok && c.level == level {
		return nil, nil
	}
	key, value := c.key, maps.Clone(c.value)
	if !ok {
		if err := s.checkRoom(entryBytes, hasTopic); err != nil {
			return nil, err
		}
		key, value = mustEncode(keyOf("CONFIG", subject)), map[string]json.RawMessage{}
	}
	value["compatibilityLevel"] = mustEncode(level)
	return []record{{key, mustEncode(value)}}, nil
}

// keyOf returns the key of a setting of a subject, or of the global one if subject is "".
func keyOf(keyType, subject string) subjectKey {
	if subject == "" {
		return subjectKey{keyType, nil, 0}
	}
	return subjectKey{keyType, &subject, 0}
}

// removeLevel returns the level that a subject has had, and the record that removes it.
func (s *State) removeLevel(subject string) (Level, []record, error) {
	c, ok := s.configs[subject]
	if !ok {
		if subject == "" {
			return s.GlobalLevel(), nil, nil
		}
		return "", nil, noSubjectLevel(subject)
	}
	return cmp.Or(c.level, s.GlobalLevel()), []record{{key: c.key}}, nil
}

func noSubjectLevel(subject string) *Error {
	return errorf(codeNoSubjectLevel, "Subject '%s' does not have subject-level compatibility configured", subject)
}
