// Package session provides what a command needs while it runs against a cluster. An [Env] holds the input and output streams, the
// connection and the timeout. A [Failure] describes what went wrong, and [Env.ExitCode] prints an error with its reason and advice. The
// package has no global state.
package session
