// Package tlsconf builds TLS settings from Kafka's ssl.* configuration. Its main types are the [KeyStore], which is a key or
// trust store in any format, the [Server], which holds a listener's settings and reloads them when its files change, and the
// [Mapper], which derives a user name from a certificate's subject.
//
// Stores are recognised by their content: JKS, PKCS#12 or PEM, whatever the configured
// type or the name of the file says. They are local files of the operator. Still, no file can
// make the process panic or allocate more than a small multiple of the file's size.
//
// The formats are read by this package itself, because two libraries that were tried do not read every store in testdata.
// github.com/pavlo-v-chernykh/keystore-go/v4 4.6.0 rejects a JKS store without a password (trust.jks), which Java and Kafka
// accept. software.sslmate.com/src/go-pkcs12 0.8.0 rejects a store with several keys, or with keys and trusted certificates
// (default.jks, as keytool writes it), and keys under two-key triple DES (legacy2.p12). It also loses the aliases, has no
// limit on the iterations that a file asks for, and does not read the encrypted keys of PEM.
//
// A Server and a [Client] also reject the certificates that revocation lists name, and check open connections against them.
//
// Stores and Mappers are immutable. A Server may be used by any number of goroutines.
package tlsconf
