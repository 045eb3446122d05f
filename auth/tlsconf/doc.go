// Package tlsconf builds Go's TLS settings from Kafka's ssl.* configuration. Its main types are:
//
//   - [KeyStore], the content of a key store or a trust store.
//   - [Server], which holds a listener's TLS settings and reloads them when its files change.
//   - [Client], which holds the TLS settings for outgoing connections.
//   - [Mapper], which derives a user name from the subject of a client's certificate.
//
// If certificate revocation lists are configured, a Server and a Client reject revoked certificates in the handshake. They also
// provide a check with which the caller finds open connections whose certificate has been revoked since.
//
// The format of a store (JKS, PKCS#12 or PEM) is detected from its content, regardless of the configured type and the file's
// name. Stores are local files that the operator provides. Even so, no file can make the process panic, or allocate more than a
// small multiple of the file's size.
//
// This package parses the formats itself, because the two libraries that were tried cannot read every store in testdata.
// github.com/pavlo-v-chernykh/keystore-go/v4 4.6.0 rejects a JKS store without a password (trust.jks), which Java and Kafka
// accept. software.sslmate.com/src/go-pkcs12 0.8.0 rejects a store with several keys, or with keys and trusted certificates
// (default.jks, as keytool writes it), and keys under two-key triple DES (legacy2.p12). It also loses the aliases, has no limit
// on the iterations that a file asks for, and does not read encrypted PEM keys.
//
// KeyStores and Mappers do not change once they are in use. Any number of goroutines may use a Server.
package tlsconf
