package config

import (
	"strings"

	"github.com/barnabas-broker/barnabas/internal/base/fips"
)

// checkFIPS rejects the values that FIPS 140-3 mode forbids. Stores and mechanisms are checked where they are read.
func (l *loader) checkFIPS() {
	check := func(key string, err error) {
		if err != nil {
			l.failKey(key, "%v", err)
		}
	}
	for _, key := range []string{"delegation.token.secret.key", "delegation.token.master.key"} {
		if value, _ := l.c.Value(key); value != "" {
			check(key, fips.CheckKey("a key", len(value)))
		}
	}
	const factory = "password.encoder.keyfactory.algorithm"
	if value, _ := l.c.Value(factory); strings.EqualFold(value, "PBKDF2WithHmacSHA1") {
		check(factory, fips.Reject(value))
	}
}
