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
// # Differences from brokertest
//
//   - There is no AwaitMetadata. [Broker.CreateTopics] and [Broker.Cause] wait for all brokers. After a change by your own
//     client, retry the request.
//   - There is no Control. Start `barnabas test-broker` yourself to use the HTTP API.
//   - More than half of a cluster's brokers must keep running during a stop or a restart.
//   - Only the first broker of a cluster reports the address of a second listener.
//   - The headers in [Broker.CreateTopics], [Broker.Append] and [Broker.Records] must be UTF-8. Use a Kafka client for others.
//   - The options log.dirs, zookeeper.connect and others that name data or other nodes are rejected.
//
// # Differences from kfake
//
// The broker creates topics on demand, with one partition. Use [Broker.CreateTopics] for kfake's SeedTopics, and [Broker.AddRule]
// or [Broker.Requests] for its ControlKey.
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
