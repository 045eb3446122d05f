package mirrorapi

import (
	"path"
	"strings"
)

// Matches reports whether a name matches one of the patterns, and none of those that begin with "!".
func Matches(patterns []string, name string) (matches bool) {
	for _, pattern := range patterns {
		pattern, excludes := strings.CutPrefix(pattern, "!")
		// A slash in the name of a group is a character like any other.
		ok, _ := path.Match(strings.ReplaceAll(pattern, "/", "\x00"), strings.ReplaceAll(name, "/", "\x00"))
		if ok && excludes {
			return false
		}
		matches = matches || ok
	}
	return matches
}
