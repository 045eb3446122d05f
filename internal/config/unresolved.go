package config

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// referencePattern matches a reference to a config provider, and captures the provider's name. It is stricter than variablePattern,
// because it also applies without config.providers, where a password may have $ and braces. It stops at a quote, because
// two passwords of one JAAS line could otherwise form a reference together. It allows spaces, as in ${ env:NAME },
// because no provider resolves that form.
var referencePattern = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`\$\{\s*([\w.-]+)\s*:[^}"]*\}`) })

// The reasons quote nothing of the value, because the text that looks like a reference may be a part of a password.
const (
	unresolvedStatic = "has a reference of the form ${name:key} that no config provider has resolved: " +
		"check config.providers, and the variable or the file that the reference names"
	unresolvedDynamic = "has a reference of the form ${name:key}, which is not resolved in a dynamic value: " +
		"set the secret itself, or put the reference into the broker's file"
)

// unresolvedProvider returns the provider's name in the first reference that the value still has, or "". Only references that the
// operator wrote count: a secret that came from a provider may contain any text.
func (s Setting) unresolvedProvider() string {
	for _, m := range referencePattern().FindAllStringSubmatch(cmp.Or(s.unresolved, s.Value), -1) {
		if strings.Contains(s.Value, m[0]) {
			return m[1]
		}
	}
	return ""
}

// isUnresolvedSecret reports whether a setting is a known secret that still has a reference. If a node used it, the reference itself
// would be the secret, and anyone who has seen the file or its template would know it.
func (c *Config) isUnresolvedSecret(s Setting) bool {
	k := LookupBroker(s.Name)
	if k == nil || !k.Sensitive() {
		return false
	}
	provider := s.unresolvedProvider()
	if k.Name == "barnabas.encryption.key.command" { // it may pass ${NAME:-default} to a shell
		return c.IsSet("config.providers." + provider + ".class")
	}
	return provider != ""
}

// CheckSecrets returns a problem for each static secret with a reference that was not resolved. [Load] accepts those, because
// commands read a node's file where its variables and secrets are missing. A node must not start with them.
func (c *Config) CheckSecrets() error {
	var problems Problems
	for _, s := range c.settingsInFileOrder() {
		if c.isUnresolvedSecret(s) {
			problems = append(problems, &Problem{Setting: s, Reason: unresolvedStatic, secret: true})
		}
	}
	if problems == nil {
		return nil
	}
	return problems
}

// noteUnresolvedReferences warns of the references that [Config.CheckSecrets] accepts.
func (l *loader) noteUnresolvedReferences() {
	for _, s := range l.c.settingsInFileOrder() {
		if s.unresolvedProvider() != "" && !l.c.isUnresolvedSecret(s) {
			l.addNote(NoteOther, s, "%s", unresolvedStatic)
		}
	}
}

// checkDynamicSecret returns an error if a setting is a dynamic secret with a reference. Apache Kafka resolves such a reference, so
// it may have stored one. Barnabas does not, because a client could then make the broker read its files and variables.
func (c *Config) checkDynamicSecret(name string) error {
	if s, _ := c.lookup(name); s.Source == kmsg.ConfigSourceDynamicBrokerConfig && c.isUnresolvedSecret(s) {
		return fmt.Errorf("%s %s", name, unresolvedDynamic)
	}
	return nil
}

// CheckDynamicTLSSecrets returns an error if a dynamic secret of a listener's key store or trust store has a reference.
// [Config.JAASOf] does the same for SASL.
func (c *Config) CheckDynamicTLSSecrets(l Listener) error {
	for _, name := range c.DynamicSecurityKeys(l) {
		if err := c.checkDynamicSecret(name); err != nil && isKeyOrTrustStoreKey(LookupBroker(name).Name) {
			return err
		}
	}
	return nil
}
