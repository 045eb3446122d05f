// Package suites runs the test suites of other Kafka clients, and the integration tests of Apache Kafka, unmodified against
// a broker. Each suite is a subtest, and so is each of its cases. With go test -tags peers,long -timeout 5h:
//
//	-run '^TestSuites$/kgo'                              one suite
//	-run '^TestSuites$/apache-kafka/AclCommandTest'      only the cases whose names match, here one class
//	-run '^TestSuites$' -nodes 3                         against a cluster, with the cases that need three replicas
//	-run '^TestSuites$/librdkafka' -protocol consumer    consumers with KIP-848
//	-run '^TestSuites$/kgo' -broker apache-3.9.2         against Apache Kafka, to validate the suite
//
// The lists beside this file, <suite>.txt, name the cases that cannot pass yet, each with the reason. They are skipped.
// With -listed they run, and one that passes logs that its line can go. A failed case of librdkafka or Apache Kafka runs a
// second time alone, because some of them measure time; its log says so.
//
// Apache Kafka's tests start brokers in their own JVM. apache-kafka/java replaces the two classes that do so, and starts Barnabas
// with the same properties. Calls on a broker object become requests where that is possible. A test that needs more is skipped, and
// has to be on the list. To let more of them run, add a result in Fakes.java.
//
// Two suites run in a network namespace: kafka-go's needs port 9092, and one of Apache Kafka's tests connects to a private address that it
// takes for unused. The suites are installed from package registries into BARNABAS_CACHE (see internal/testkit/peers).
package suites
