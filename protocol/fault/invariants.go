//go:build invariants

package fault

// Disabled is true if Recover does not recover panics.
const Disabled = true
