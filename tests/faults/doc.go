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
// Machines need root on Linux, ip, tc, mkfs.ext4 and loop devices. All of it is in namespaces that end with the test.
package faults
