// Package keys provides the secret keys for encryption at rest and for the audit log, and the cipher that encrypts with them.
//
// A [Key] is 32 random bytes. A [Ring] is the list of keys of one key file or one topic, newest first. A [Source] reads the operator's
// ring from a file or from the output of a command. A [Cipher] encrypts ("seals") bytes with the newest key of a ring, and decrypts
// ("opens") them with any key of the ring. So old data stays readable after a new key is added.
//
// All types may be used from any goroutine. The package does not know what it encrypts; docs/decisions/0007-encryption-at-rest.md
// describes the design.
package keys
