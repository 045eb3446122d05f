// Package share serves share groups (KIP-932), in which several members read one partition. It handles their sessions,
// fetches and acknowledgements, the records that a group has given up on ("dead letters"), and the requests for the states
// that the share coordinator keeps.
//
// [Handlers] serves these APIs. Package group keeps the members of share groups and assigns their partitions.
//
// The state of one group in one partition is a state machine without I/O, [locks.Partition]. The broker that leads the partition holds it
// in memory while members read, and stores each change with the share coordinator (package sharestate), which may be on another broker. A
// request that changes the state gets its response when the change is stored.
package share
