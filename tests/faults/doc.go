// Package faults runs a cluster under load, injects one fault after the other, and compares what clients see with what they were
// promised. Each scenario of scenarios_test.go is a subtest:
//
//	go test -tags peers -v ./tests/faults -run TestFaultsSample/crash -seed 7
//	go test -tags peers,long -v -timeout 0 ./tests/faults -run TestClusterFaults/default -only kill,freeze -n 2
//	go test -tags peers,long -v -timeout 0 ./tests/faults -run TestSoak -d 20m -round-trip 20ms -loss 0.001
//
// A seed repeats the random choices, but not the timing, so two runs can still differ. A failed test keeps its directory.
//
// A scenario combines brokers (package cluster), faults (faults_test.go) and ledgers (package ledger), each of which says what
// must hold. In the end all brokers are stopped cleanly, the replicas of each partition are equal byte for byte, and after a
// start everything can be read again.
//
// faults_test.go has the kinds of faults, and -args -help lists the flags that select them and the loads. The tests are:
//
//   - TestClusterFaults: crashes of brokers and controllers, transactions, and upgrades, also to the next level.
//   - TestBlackouts: 50 power cuts of all brokers at once, on ext4 and XFS. With -durable off it must fail. A cut shuts the file system
//     down without a flush, so it tears no write, and keeps a direct write that was not synced; the simulation has those cases.
//   - TestSoak: all kinds of faults, also two at once, with transactions of three clients and the check of linearizability.
//     -round-trip and -loss need /dev/net/tun.
//   - TestStorageFaults: faults with encryption, and with an S3 server behind a faulty proxy. It needs micromamba.
//   - TestZooKeeperFaults: brokers on ZooKeeper, also among those of Apache Kafka. Its scenario secure also checks that a revoked ACL
//     ends within five seconds after its broker has a session again.
//   - TestKRaftFaults: brokers under Apache Kafka's controllers, and the migration from them.
//
// The tests of leaving ZooKeeper and of Kerberos take only -seed.
//
// Scenarios with a machine for each broker need root on Linux, ip, tc, mkfs.ext4 and loop devices.
// All of it is in namespaces that end with the test.
package faults
