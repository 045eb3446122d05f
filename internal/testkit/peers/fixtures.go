package peers

import (
	"os"
	"testing"
)

// CacheFor opens the cache for a test. Installations are reported in the test's log.
func CacheFor(t testing.TB) *Cache {
	t.Helper()
	cache, err := OpenCache(t.Output())
	if err != nil {
		t.Fatal(err)
	}
	return cache
}

// JarsFor returns the directory with the jars of a version of Apache Kafka. It installs them if they are missing.
func JarsFor(t testing.TB, kind Kind) string {
	t.Helper()
	jars, err := CacheFor(t).Jars(kind.Version())
	if err != nil {
		t.Fatal(err)
	}
	return jars
}

// DirFor returns a new directory for the data and logs of a test's processes. Unlike t.TempDir, it has a short path, and is
// kept if the test fails.
func DirFor(t testing.TB) string {
	t.Helper()
	return DirIn(t, "", false)
}

// DirIn is [DirFor] in a parent directory; "" is the default for temporary files. With keep, the directory is never removed.
func DirIn(t testing.TB, parent string, keep bool) string {
	t.Helper()
	dir, err := os.MkdirTemp(parent, "barnabas-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if keep || t.Failed() {
			t.Logf("data and logs are kept in %s", dir)
		} else if err := os.RemoveAll(dir); err != nil {
			t.Log(err)
		}
	})
	return dir
}
