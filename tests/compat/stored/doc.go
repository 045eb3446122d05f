// Package stored opens data that earlier programs have written, and compares what clients see with what was stored. Other tests
// write and read with the same code, so they do not notice if a format changes on both sides.
//
// Each folder in testdata is named after the revision or release that has written it. Never change or remove its files: if a test here
// fails, users would lose data in an upgrade.
//
//	power-cut.tar.gz    a node with an encryption key, after a power cut on ext4; its newest records are only in the journal
//	clean-stop.tar.gz   a node without a key, after a clean stop
//	backup              the topics orders and customers, saved by `barnabas backup`
//	encrypted-backup    the same and the encrypted topic cards, with the key in backup.key
//
// An archive has the node's data directory, its bucket, its audit log, its settings and its keys. The keys protect nothing else.
// write_long_test.go says what the node has stored. For a new release, run this as root:
//
//	go test -tags peers,long ./tests/compat/stored -run TestNewDataOpens -revision v1.2.3 -save
//
// The folder 71a6f2d9 has only a backup, of version 1. The program of that revision has saved it from the node in
// b6c2d1b1/clean-stop.tar.gz, with `barnabas backup backup orders customers`.
package stored
