// Package balance decides which brokers hold the replicas of each partition.
//
// A [Plan] does no I/O. It starts from the brokers and partitions of an [ops.State], drains brokers or evens them out, and returns the
// moves. `barnabas cluster balance`, `drain` and `reassign` show or start these moves.
//
// A [Balancer] is the loop for barnabas.balance=auto. Each step reads the state, plans, and starts as many of the moves as
// the disks of the brokers allow. It is a Kafka client of its own cluster (package ops) and uses no code of the broker.
package balance
