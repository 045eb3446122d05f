// Package overload gives broker processes more work than they have room for. The table in loads_long_test.go lists the loads, and
// each is a subtest:
//
//	go test -tags peers,long -v -timeout 0 ./tests/faults/overload -run TestOverload/endless-groups -duration 1m
//	go test -tags peers,long -v -timeout 0 ./tests/faults/overload -run TestOverload/random-mixes/256MiB -seeds 1-20
//	go test -tags peers,long -v -timeout 0 ./tests/faults/overload -run TestOverload/flood -broker apache-3.9.2
//
// No load may end a broker, or make the requests of another client fail. A broker with a memory limit gets a control group, if the
// test may create one. Otherwise it gets GOMEMLIMIT, and the test fails if its anonymous memory exceeds the limit.
package overload
