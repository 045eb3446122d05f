package peers

import (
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
