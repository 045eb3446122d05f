// Package integration has the tests of the packages in internal/client that need a running broker. The name of a file begins
// with the package that it tests. In that package's folder it would make Go compile and link the node once more.
package integration
