// Package memory runs random mixes of ordinary work against two brokers with a small memory limit. No broker may be killed for its
// memory, also not when it starts again after a kill, or when it catches up.
//
//	go test -count=1 -tags peers,long -v ./tests/faults/memory -run TestRandomMixes -memory 256 -seeds 1-20
//
// A seed chooses TLS, encryption, tiering, the codecs, the sizes of batches, the numbers of clients and the moment of the kill. Each
// third seed runs the brokers with GOMAXPROCS=64. The amount of work is fixed, so a slow machine only takes longer.
//
// Each broker gets a control group, if the test may create one. Otherwise it gets GOMEMLIMIT, and the test fails if its anonymous
// memory exceeds the limit.
package memory
