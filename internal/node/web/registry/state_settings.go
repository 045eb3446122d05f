package registry

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
)

type config struct {
	Settings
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
	var v Settings
	if err := errors.Join(json.Unmarshal(value, &raw), json.Unmarshal(value, &v)); err != nil {
		return err
	}
	level, ok := parseLevel(string(v.Level))
	if !ok && v.Level != "" {
		return fmt.Errorf("there is no compatibility level %.100q", v.Level)
	}
	v.Level = level
	next := config{Settings: v, key: key, value: raw}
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
		size += len(field) + decodedBytes(field)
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

// Settings returns the settings that are in force for a subject or a context. Each is inherited by itself, from the context and
// then from globalContext. As in Confluent's registry, other contexts do not inherit from the default one.
func (s *State) Settings(subject string) Settings {
	return s.configs[subject].inherit(s.configs[contextOf(subject)].Settings).inherit(s.configs[globalContext].Settings).inherit(Settings{Level: Backward})
}

// ownSettings returns the settings of a subject or a context itself, with the level that is in force. It reports whether there
// are any.
func (s *State) ownSettings(subject string) (_ Settings, ok bool) {
	c, ok := s.configs[subject]
	c.Level = s.Settings(subject).Level
	return c.Settings, ok || hasDefaults(subject)
}

// hasDefaults reports whether a context counts as having a config and a mode before they are set.
func hasDefaults(subject string) bool { return subject == "" || subject == globalContext }

// followAlias returns the subject that requests for a subject are directed to.
func (s *State) followAlias(subject string) string {
	alias := s.configs[subject].Alias
	if target := qualifySubject(contextOf(subject), alias); !isContext(subject) && !isContext(target) {
		return target
	}
	return subject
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

// planSetMode returns the records that set the mode of a subject or of a context. If hasTopic is true, the reserved memory may
// be used; see checkMemoryLimits.
func (s *State) planSetMode(subject, name string, hasTopic bool) ([]record, error) {
	m, ok := s.modes[subject]
	if !ok {
		if err := s.checkMemoryLimits(entryBytes, hasTopic); err != nil {
			return nil, err
		}
		m.key = mustEncode(settingRecordKey("MODE", subject))
	}
	return append(s.contextRecord(subject), record{m.key, mustEncode(modeBody{&name})}), nil
}

// modeRemovals returns the records that remove the mode of a subject or of a context, and if recursive is true, those of the
// context's subjects.
func (s *State) modeRemovals(subject string, recursive bool) (records []record) {
	for name, m := range s.modes {
		if name == subject || (recursive && contextOf(name) == subject) {
			records = append(records, record{key: m.key})
		}
	}
	return records
}

// maxConfigBytes limits the JSON of one config.
const maxConfigBytes = 32 << 10

// planUpdateConfig returns the settings of a subject or of a context after an update, and the records that make it. The update
// has fields of the stored value; nil removes one. If hasTopic is true, the reserved memory may be used; see checkMemoryLimits.
func (s *State) planUpdateConfig(subject string, update map[string]json.RawMessage, hasTopic bool) (Settings, []record, error) {
	if err := s.checkWritable(subject); err != nil {
		return Settings{}, nil, err
	}
	old, had := s.configs[subject]
	next := config{key: old.key, value: map[string]json.RawMessage{}}
	maps.Copy(next.value, old.value)
	maps.Copy(next.value, update)
	maps.DeleteFunc(next.value, func(_ string, value json.RawMessage) bool { return value == nil })
	value := mustEncode(next.value)
	if err := json.Unmarshal(value, &next.Settings); err != nil {
		return Settings{}, nil, err
	}
	growth := next.size()
	if had {
		growth -= old.size()
	} else {
		next.key = mustEncode(settingRecordKey("CONFIG", subject))
	}
	switch {
	case !had && len(next.value) == 0, had && bytes.Equal(value, mustEncode(old.value)):
		return next.Settings, nil, nil
	case len(next.value) == 0:
		return next.Settings, []record{{key: next.key}}, nil
	case growth > 0 && len(value) > maxConfigBytes:
		return Settings{}, nil, errorf(codeSchemaTooLarge, "The config would have more than %d bytes", maxConfigBytes)
	case growth > 0:
		if err := s.checkMemoryLimits(growth, hasTopic); err != nil {
			return Settings{}, nil, err
		}
	}
	return next.Settings, append(s.contextRecord(subject), record{next.key, value}), nil
}

// keepsSettings reports whether an update changes nothing, except that it may set the level that is in force.
func (s *State) keepsSettings(subject string, update map[string]json.RawMessage) bool {
	for name, value := range update {
		isLevelInForce := name == "compatibilityLevel" && bytes.Equal(value, mustEncode(s.Settings(subject).Level))
		if !isLevelInForce && !bytes.Equal(value, s.configs[subject].value[name]) {
			return false
		}
	}
	return true
}

// settingRecordKey returns the key of a setting of a subject, or of the global one if subject is "".
func settingRecordKey(keyType, subject string) subjectKey {
	if subject == "" {
		return subjectKey{KeyType: keyType, Subject: nil, Magic: 0}
	}
	return subjectKey{KeyType: keyType, Subject: &subject, Magic: 0}
}

// planRemoveConfig returns the settings of a subject or a context, and the record that removes them.
func (s *State) planRemoveConfig(subject string) (before Settings, records []record, err error) {
	before, ok := s.ownSettings(subject)
	if !ok {
		return before, nil, subjectNotFound(subject)
	}
	if c, ok := s.configs[subject]; ok {
		records = []record{{key: c.key}}
	}
	return before, records, s.checkWritable(subject)
}
