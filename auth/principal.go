package auth

import "strings"

// Principal is the authenticated identity of a connection, like Kafka's KafkaPrincipal.
type Principal struct {
	Type string // "User", always, for Kafka's own mechanisms
	Name string
}

// Anonymous is the principal of an unauthenticated connection: a PLAINTEXT listener, or TLS without a client certificate.
var Anonymous = Principal{Type: "User", Name: "ANONYMOUS"}

// String returns Type:Name, the form that ACLs and super.users use.
func (p Principal) String() string { return p.Type + ":" + p.Name }

// User returns the principal of a user's name.
func User(name string) Principal { return Principal{Type: "User", Name: name} }

// ParsePrincipal is the inverse of [Principal.String]. Text without a colon becomes the Type, with an empty Name.
func ParsePrincipal(text string) Principal {
	kind, name, _ := strings.Cut(text, ":")
	return Principal{Type: kind, Name: name}
}
