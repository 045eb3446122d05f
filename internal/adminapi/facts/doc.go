// Package facts is what a broker sends to `barnabas security report` about itself. It has no secret.
package facts
