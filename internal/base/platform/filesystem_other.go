//go:build !linux || portable

package platform

import "os"

// CopiesOnWrite reports false, because no file system here lets a program change how it overwrites a file.
func CopiesOnWrite(*os.File) bool { return false }

// DisableCopyOnWrite does nothing on this system.
func DisableCopyOnWrite(*os.File) bool { return false }
