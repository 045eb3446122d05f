// Package integration has the tests that send requests to a running broker. The name of a file begins with the package that it
// tests. They share one package because each test binary with a node takes seconds to link.
package integration
