// Package owner lets a command that root runs change the files of a broker safely.
package owner

// SwitchToOwner does nothing: Windows has no root, and new files inherit the permissions of their directory.
func SwitchToOwner(string) error { return nil }

// IsOwn always reports true, because on Windows each user has a private temporary directory.
func IsOwn(string) bool { return true }
