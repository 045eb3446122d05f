// Package fips rejects cryptographic algorithms that are not approved, if the program runs in FIPS 140-3 mode. Every package may import
// it.
//
// With GODEBUG=fips140=on, which is the default of a program built with GOFIPS140, Go restricts only TLS. With fips140=only, Go also
// panics or fails in each algorithm that is not approved. Barnabas rejects the same things in both modes: code that would use such an
// algorithm for security calls this package first. Code that uses such an algorithm for another purpose runs it in
// [crypto/fips140.WithoutEnforcement].
//
// All checks return nil if the mode is off. The mode never changes while a process runs.
package fips
