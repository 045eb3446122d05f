//go:build !linux || portable

package platform

// MountID returns a text that changes when the file system that holds path is mounted again. This system has none.
func MountID(path string) string { return "" }
