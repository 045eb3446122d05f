// Package session is one run of a command against a cluster: its streams, its connection and timeout ([Env]), and what went
// wrong ([Failure]). [Env.ExitCode] prints an error with its reason and advice. The package has no global state.
package session
