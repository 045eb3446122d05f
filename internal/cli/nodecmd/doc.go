// Package nodecmd has the commands that run or inspect a node: start, doctor, health, migrate, dev-cluster, test-broker, debug and
// version, and Kafka's kafka-server-start and kafka-storage. The program adds them to the command tree of package cli, which
// does not link the broker.
//
// The package also holds what belongs to a broker's process and not to the node: the defaults in a container, the log
// handler, the memory limit and the signals.
package nodecmd
