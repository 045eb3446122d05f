// Package owner lets a command that runs as root change a broker's files safely. [SwitchToOwner] switches the process to the user that
// owns the broker's directory. Otherwise the broker could be unable to read the new files, and that user could use a link to make root
// overwrite another file. On Windows the package does nothing.
package owner

// SwitchToOwner does nothing: Windows has no root, and new files inherit the permissions of their directory.
func SwitchToOwner(string) error { return nil }

// IsOwn always reports true, because on Windows each user has a private temporary directory.
func IsOwn(string) bool { return true }
