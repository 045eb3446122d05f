// Package metadatatest is the contract of metadata.Store in executable form. Every store
// runs it against itself:
//
//	func TestStore(t *testing.T) {
//		metadatatest.Run(t, func(t *testing.T, o metadatatest.Options) metadata.Store { ... })
//	}
//
// The suite brings a few brokers and a schema of its own, and expects the error codes of Kafka's controller. Where clients show the error
// messages, it expects those too. A test in tests/compat/kraft runs it under a controller of Apache Kafka; apache.go names the exceptions.
//
// FixedStore is a store for tests of other packages.
package metadatatest
