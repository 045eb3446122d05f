// Package faultystore is an HTTPS proxy in front of a real S3 server. It adds the faults that S3 servers were seen to have.
//
// A [Proxy] has no faults until [Proxy.Set] gives each [Fault] a probability; 1 turns the fault on for every request. A seed fixes the
// series of draws, but not the order in which concurrent requests get them. All methods are safe for concurrent use.
package faultystore
