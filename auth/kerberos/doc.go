// Package kerberos implements the SASL mechanism GSSAPI (RFC 4752), with which a client logs in by a Kerberos 5 ticket (RFC 4120,
// RFC 4121). The [Mechanism] is the server's side, and holds the keys of the broker's service. [Rules] map a Kerberos principal
// to a user name (auth_to_local).
//
// This package verifies tickets itself, and uses the library gokrb5 for cryptography, key tables (keytabs) and ASN.1 types.
// docs/decisions/0003-kerberos-acceptor.md explains why. The client's Kerberos name is taken only from the ticket. A client's
// tokens are untrusted input, and any malformed token results in an error.
//
// Any number of goroutines may use a Mechanism. It needs no key distribution center (KDC) to accept a login; only
// [Mechanism.SelfTest] contacts the KDC.
//
// A [Client] is the client's side of GSSAPI, with which nodes and commands log in.
package kerberos
