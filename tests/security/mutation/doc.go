// Package mutation tests the tests of authorization. It finds each permission check in the code of a node, makes one of them at a
// time allow everything, and expects that some test then fails. A check whose mutation survives could be deleted by mistake
// without a failing test.
//
// TestMutations works in four steps:
//
//  1. It finds the checks by their types; see findChecks. A new check is found without a change here.
//  2. It wraps each check in a call of testdata/mutation.go, and compiles the tests once. The wrapped files exist only in an overlay
//     of the go command, so no program that could be released contains them.
//  3. It runs each test once without a mutation, and records which checks deny something during that test.
//  4. For each mutation it runs those tests, the fastest first, until one fails twice. An environment variable selects the mutation.
//
// If a mutation survives, write a test in which the check denies something, and which looks at the result. Do not remove the check.
// If another check always denies the same, list the two in coveredChecks.
//
//	go test -tags peers,long -v -timeout 0 ./tests/security/mutation -run TestMutations
//
// While you write tests, -only selects mutations by a regular expression, and -keep names a folder in which the results of steps 3
// and 4 are kept for the next run.
package mutation
