// Package sectors gives one of three brokers a real ext4, XFS or btrfs, and makes a range in each kind of its files unreadable, while
// it runs and while it is stopped. An application must get each record once, and the broker may stay down only for its identity or its
// Raft state. The test then follows the recovery that the broker names.
//
//	go test -tags peers,long -v -timeout 0 ./tests/faults/sectors
//	go test -tags peers,long -v -timeout 0 ./tests/faults/sectors -run TestBadRanges/xfs/running-journal
//
// It needs root on Linux, loop devices and FUSE. All of it is in namespaces that end with the test.
package sectors
