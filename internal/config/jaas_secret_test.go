package config

import (
	"strings"
	"testing"
)

// A semicolon in a password without quotes ends the entry, and the rest of the password is taken for a login module.
func TestJAASErrorShowsNoWordBehindASemicolon(t *testing.T) {
	_, err := ParseJAASFile([]byte("KafkaServer { Module required password=one;hidden word; };"), nil)
	if err == nil || strings.Contains(err.Error(), "hidden") {
		t.Errorf("%v", err)
	}
}
