// Package auth authenticates the client of a connection: it finds out which [Principal] the client is. Package acl then decides
// what that principal may do.
//
// A SASL login has three parts:
//
//   - A [Mechanism], such as PLAIN or SCRAM, belongs to a listener and knows how to check credentials.
//   - An [Exchange] is one login attempt with a mechanism. It takes the client's SASL messages, which are called tokens, and
//     returns the server's tokens. It ends with an [Identity] or a [Failure].
//   - A [Gate] is the state machine of one connection. It sees every frame, passes the tokens to an Exchange, and returns a
//     [Verdict] that tells the connection what to do. Unless the listener allows anonymous clients, the broker serves only
//     ApiVersions before the login has succeeded.
//
// A credential can be revoked while its connection is open. A [Validity] lets the connection check it again.
//
// A Gate and the mechanisms of this package read no socket and start no goroutine, but a step of an exchange can block, for
// example while it hashes a password or waits for a [Directory]. Principals, identities, secrets and mechanisms do not change
// once they are in use, and any number of goroutines may share them. An Exchange or a Gate belongs to one connection and is used
// by one goroutine at a time.
//
// This package implements PLAIN, SCRAM, the messages of OAUTHBEARER, and the secrets of delegation tokens. Among its
// sub-packages, bearer checks OAuth access tokens, kerberos implements GSSAPI, ldap checks passwords at a directory, tlsconf
// builds TLS settings from key stores, and scramclient is the client's side of SCRAM.
package auth
