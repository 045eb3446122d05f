// Package nodecmd implements the commands that run or inspect a node, such as start, doctor, health, migrate, dev-cluster, test-broker and
// debug, and Kafka's kafka-server-start and kafka-storage. The program adds them to the command tree of package cli.
//
// The package also handles what belongs to a broker's process and not to the node inside it: the defaults in a container, the log handler,
// the memory limit and signals.
package nodecmd
