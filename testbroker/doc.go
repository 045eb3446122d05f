// Package testbroker starts a real Kafka-compatible broker for a Go test, in one line:
//
//	address := testbroker.Start(t).Address()
//
// The broker is the program `barnabas test-broker`, which runs as a child of the test process. This module needs only the
// standard library, so it changes no other dependency of an application. Options are Kafka configurations:
//
//	b := testbroker.Start(t, "num.partitions=3", "auto.create.topics.enable=false")
//
// The option "as=2.8" gives the broker the APIs, versions and defaults of that release of Apache Kafka, and "brokers=3" makes it the first
// broker of a cluster of three.
//
// All tests of a package can share a broker that TestMain starts with [Open]. [Broker.AddRule] makes requests fail,
// [Broker.Cause] triggers events such as a leader change or a full disk, [Broker.Advance] moves the clock, and
// [Broker.Reset] gives an empty broker on the same port. The calls have the names of package brokertest, which runs the broker
// inside the test's process.
//
// # The program
//
// The package uses the first of these:
//
//  1. the file that the variable BARNABAS_PROGRAM names;
//  2. barnabas on the PATH, if it has the version of this module;
//  3. the program in the user's cache directory. The first test builds it, which takes minutes.
//
// This command builds it beforehand, outside a test's timeout:
//
//	go run github.com/barnabas-broker/barnabas/testbroker/cmd/prebuild
//
// docs/guides/testing.md has examples.
package testbroker
