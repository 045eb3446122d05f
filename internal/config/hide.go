package config

import (
	"regexp"
	"strings"
	"sync"
)

// The parts of a URL that may be secret. The user part reaches to the last @, because a password that was not escaped may
// contain a slash.
var (
	urlUser  = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`://[^\s"]*@`) })
	urlQuery = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`(?i)(https?://[^\s"?]*\?)[^\s"]+`) })
)

// HideURLSecrets returns text with the user, the password and the query of each URL replaced by [Redacted].
func HideURLSecrets(text string) string {
	if !strings.Contains(text, "://") {
		return text
	}
	text = urlUser().ReplaceAllString(text, "://"+Redacted+"@")
	return urlQuery().ReplaceAllString(text, "${1}"+Redacted)
}

// displayValue returns the value as logs and messages show it. A value from a config provider may be a secret, whatever its key,
// so the ${...} variable is shown instead.
func (s Setting) displayValue() string {
	if s.unresolved != "" {
		return HideURLSecrets(s.unresolved)
	}
	return HideURLSecrets(s.Value)
}
