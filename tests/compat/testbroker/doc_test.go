// Package testbroker_test builds the packages of the test broker for Python, Node.js and Java, installs them as docs/guides/testing.md says,
// and runs with them the examples of that page and the tests in the folders python, node and java. It also uses the Go module
// testbroker as an application does.
package testbroker_test
