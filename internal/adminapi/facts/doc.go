// Package facts is what a broker tells `barnabas security report` about itself. It has no secret.
package facts
