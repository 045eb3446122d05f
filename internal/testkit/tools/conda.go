package tools

import (
	"fmt"
	"os"
	"path/filepath"
)

// CacheDir returns the absolute path of the directory that tests install into: $BARNABAS_CACHE, or one in the user's home.
func CacheDir() (string, error) {
	dir := os.Getenv("BARNABAS_CACHE")
	if dir == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			return "", fmt.Errorf("find the home directory for the cache (or set BARNABAS_CACHE): %w", err)
		}
		dir = filepath.Join(home, ".cache", "barnabas-tests")
	}
	return filepath.Abs(dir)
}

// HaveMicromamba says whether micromamba is installed. Debian has no package of it, so [Install] cannot add it.
func HaveMicromamba() bool { return program("micromamba") }
