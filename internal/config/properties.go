package config

import (
	"strings"

	"github.com/barnabas-broker/barnabas/internal/base/properties"
)

// Property is one entry of a properties file.
type Property = properties.Entry

// ParseProperties reads the content of a properties file; see [properties.Parse].
func ParseProperties(data []byte) ([]Property, error) { return properties.Parse(data) }

// javaTrim drops outer white space as java.lang.String.trim does: everything up to U+0020.
func javaTrim(s string) string {
	return strings.TrimFunc(s, func(r rune) bool { return r <= ' ' })
}
