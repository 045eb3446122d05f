// Package owner lets a command that root runs change the files of a broker safely.
package owner

// Become does nothing: Windows has no root, and new files inherit the access rights of their directory.
func Become(string) error { return nil }

// IsOwn reports true without a look: on Windows each user has a temporary directory of its own.
func IsOwn(string) bool { return true }
