// Package integration has the tests that start whole nodes: of package node, of the reporter for Cruise Control, and of FIPS
// 140-3 mode. In the folder of package node they would make Go compile the commands once more, with its internal tests.
package integration
