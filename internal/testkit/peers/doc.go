// Package peers installs and starts the programs that tests run beside Barnabas: Apache Kafka brokers, old and new Kafka clients in five
// languages, and servers such as ZooKeeper, OpenLDAP and S3.
//
// A [Cache] is a folder outside the repository. Each program is installed there once, with the usual package manager of its language, and
// later runs reuse it. A [Broker] is a process of Apache Kafka or Barnabas on free ports. Its data directory outlives the process, so that
// a test can stop, kill and restart it. A [Client] is one client library behind a common interface, so that the same test works with all
// libraries.
//
// The package does not know what is tested. Every process ends with the test that started it, even if the test crashes.
package peers
