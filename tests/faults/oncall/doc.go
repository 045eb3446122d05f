// Package oncall tests docs/guides/troubleshooting.md: among 200 healthy clients, the cluster names each application and each broker that
// causes trouble, and no other.
//
// Half of the clients use Java's library, and half librdkafka. Each library runs in one process, whose source is in testdata. That
// process reads commands from its standard input, one on each line:
//
//	ROLE CLIENT-ID TOPIC GROUP PROTOCOL   starts a client on a thread of its own; GROUP is also its transactional id
//	stop CLIENT-ID                        closes a client in good order
//
// For librdkafka, settings of the form KEY=VALUE may follow the protocol.
//
// The process exits if a client gets an error that its role does not expect. The brokers' timeouts and thresholds are the defaults.
//
// With -pictures FOLDER, the tests save the pictures of the guide.
package oncall
