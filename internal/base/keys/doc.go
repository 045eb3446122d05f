// Package keys has the keys for encryption at rest and for the audit log, and the one cipher that uses them.
//
// A [Key] is 32 random bytes. A [Ring] is the keys of one file or one topic, newest first. A [Source] reads the operator's
// ring from a file or a command. A [Cipher] seals bytes with the newest key of a ring, and opens them with any of its keys.
//
// All types may be used from any goroutine. The package does not know what is sealed;
// docs/decisions/0007-encryption-at-rest.md has the design.
package keys
