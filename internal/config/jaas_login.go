package config

import "fmt"

// JAASError means that a mechanism of a SASL listener has no JAAS configuration to authenticate clients with.
type JAASError struct{ Listener, Mechanism string }

func (e *JAASError) Error() string {
	l := lower(e.Listener)
	return fmt.Sprintf("no JAAS entry for mechanism %s of listener %s: neither %s%s.%s.sasl.jaas.config is set "+
		"nor does the file of -Djava.security.auth.login.config have a section %s.KafkaServer or KafkaServer",
		e.Mechanism, e.Listener, listenerPrefix, l, lower(e.Mechanism), l)
}

// JAASFile reads the file that -Djava.security.auth.login.config in KAFKA_OPTS names. It is nil if there is none.
func (c *Config) JAASFile(read func(path string, maxBytes int64) ([]byte, error)) (JAASFile, error) {
	path := c.JVMProperty(jaasFileProperty)
	if path == "" {
		return nil, nil
	}
	data, err := read(path, 1<<20)
	if err != nil {
		return nil, fmt.Errorf("java.security.auth.login.config: %w", err)
	}
	file, err := ParseJAASFile(data, func(name string) (string, bool) {
		v := c.JVMProperty(name)
		return v, v != ""
	})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return file, nil
}

// JAASOf returns the login modules of a mechanism on a listener. They are in
// listener.name.<listener>.<mechanism>.sasl.jaas.config, else in the section <listener>.KafkaServer of the JAAS file,
// else in the section KafkaServer. file may be nil. Only a file can have several modules; each mechanism then uses the
// one with its class.
func (c *Config) JAASOf(listener, mechanism string, file JAASFile) ([]JAASEntry, error) {
	name := listenerPrefix + lower(listener) + "." + lower(mechanism) + ".sasl.jaas.config"
	if s, ok := c.lookup(name); ok {
		if err := c.checkDynamicSecret(name); err != nil {
			return nil, err
		}
		e, err := ParseJAASConfig(s.Value)
		if err != nil {
			return nil, &Problem{Setting: s, Reason: err.Error(), secret: true}
		}
		return []JAASEntry{e}, c.checkLoginModules([]JAASEntry{e})
	}
	for _, section := range []string{lower(listener) + ".KafkaServer", "KafkaServer"} {
		if entries := file[section]; len(entries) > 0 {
			return entries, c.checkLoginModules(entries)
		}
	}
	return nil, &JAASError{listener, mechanism}
}
