// Package conformance compares Barnabas with Apache Kafka. It starts Apache Kafka 3.9.2 and
// 4.4.0 in KRaft mode and Barnabas side by side with the same settings, plays the same
// scripts against each, and compares what comes back field by field: error codes,
// nulls, defaults, order, throttle times, which tagged fields are there, records down to
// their headers, which connections close and which requests get no response.
//
// Scripts are written by hand (scripts_*.go) or generated from the schema of the requests
// (generate_test.go, kinds_test.go, values_test.go): valid, boundary, null, empty, duplicate, oversize,
// strangely named, cut short and so on, ten in a pipeline. What a generated script differs
// in is made small (shrink_test.go) and written to testdata/golden, which go test plays against
// Barnabas alone. Each script runs once for every version of the API that it is about. Every script
// has names of its own, so that scripts do not see each other and may run at the same time.
// In TestConformanceSecured the brokers have an authorizer and users, and other scripts are played:
// every API in every version as a principal without ACLs, with one ACL after the other,
// with a deny over it, and as a super user (scripts_secured_test.go).
// In TestConformanceTiered the brokers have an object store, and play scripts_tiering_test.go.
//
// What differs is played again alone before it counts, twice: many scripts are about what
// happens within a second, and the machine may be busy for that long. Scripts named "alone:"
// change what others may see, and run before all others.
//
// In a response, only ids, times around now, hosts, ports and directories are made equal
// before comparing (normalise_test.go), and the order of lists that Apache takes out of hash
// maps. Differences that are meant stand in explained_test.go, each with its reason and
// with whose way is followed where the two Apaches differ; any other fails the run.
//
// TestConformance with -update writes results.md. Each version of a script is a subtest:
//
//	go test -tags peers,long -v ./tests/compat/conformance -run '^TestConformance$/generated:_Fetch' -seed 7
package conformance
