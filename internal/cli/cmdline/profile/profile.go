package profile

import (
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/auth/bearer"
	"github.com/barnabas-broker/barnabas/internal/base/properties"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// The keys that say where a profile leads, and how careful commands are there.
const (
	AddressKey   = "bootstrap.servers"
	RegistryKey  = "schema.registry.url"
	ProtectedKey = "profile.protected"
)

// validName keeps a name from being a path or a flag.
var validName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)

// Profile is the connection to one cluster.
type Profile struct {
	Name   string
	Values map[string]string // the properties of a client, and the keys above
}

// Address returns the addresses of the brokers to connect to first.
func (p *Profile) Address() string { return strings.TrimSpace(p.Values[AddressKey]) }

// IsProtected reports whether commands that delete something need --execute. A value that is mistyped protects.
func (p *Profile) IsProtected() bool {
	value, isSet := p.Values[ProtectedKey]
	return isSet && value != "false"
}

// ClientProperties returns the values in the order of their keys.
func (p *Profile) ClientProperties() (properties []config.Property) {
	for _, key := range slices.Sorted(maps.Keys(p.Values)) {
		properties = append(properties, config.Property{Name: key, Value: p.Values[key]})
	}
	return properties
}

// Redacted returns the values without those that may hold a secret, which are all but a few known ones.
func (p *Profile) Redacted() map[string]string {
	public := []string{AddressKey, ProtectedKey, "client.id", "security.protocol", "sasl.mechanism"}
	values := maps.Clone(p.Values)
	for key, value := range values {
		isPlainURL := strings.HasSuffix(key, ".url") && !strings.ContainsAny(value, "@?")
		isPublic := slices.Contains(public, key) || strings.HasSuffix(key, ".type") || strings.HasSuffix(key, ".location")
		if !isPublic && !isPlainURL {
			values[key] = "[redacted]"
		}
	}
	return values
}

// MakePathsAbsolute makes the stores of certificates and the files of assertions independent of the directory in which a
// command runs.
func (p *Profile) MakePathsAbsolute() (err error) {
	for _, key := range []string{"ssl.truststore.location", "ssl.keystore.location", "ssl.ca.location",
		bearer.AssertionPrefix + "file", bearer.AssertionPrefix + "private.key.file", bearer.AssertionPrefix + "template.file"} {
		if path := strings.TrimSpace(p.Values[key]); path != "" && path != "probe" { // librdkafka's word for the system's authorities
			if p.Values[key], err = filepath.Abs(path); err != nil {
				return err
			}
		}
	}
	return nil
}

// encode returns the profile in the syntax of java.util.Properties.
func (p *Profile) encode() []byte {
	var text []byte
	for _, property := range p.ClientProperties() {
		text = fmt.Appendf(text, "%s=%s\n", properties.EscapeKey(property.Name), properties.Escape(strings.TrimSpace(property.Value)))
	}
	return text
}
