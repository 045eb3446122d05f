package config

import (
	"testing"
	"time"
)

func TestBoolIsReadInAnyCase(t *testing.T) {
	key := LookupBroker("allow.everyone.if.no.acl.found")
	for text, want := range map[string]bool{"true": true, "TRUE": true, " True\t": true, "false": false, "FALSE": false} {
		if on, err := key.Bool(text); err != nil || on != want {
			t.Errorf("%q is %v, %v", text, on, err)
		}
	}
	for _, text := range []string{"", "yes", "1", "truely"} {
		if on, err := key.Bool(text); err == nil || on {
			t.Errorf("%q is %v", text, on)
		}
	}
	if _, err := LookupBroker("super.users").Bool("true"); err == nil {
		t.Error("super.users was read as a switch")
	}
}

func TestISODurations(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"PT1H30M": 90 * time.Minute, "P1D": 24 * time.Hour, "P1DT0H0M0.5S": 24*time.Hour + 500*time.Millisecond, "pt5s": 5 * time.Second,
		"P999999999999D": 290 * 365 * 24 * time.Hour, "P": 0, "1H": 0, "PT": 0, "P1H": 0, "PT1D": 0, "PTxS": 0, "": 0,
	} {
		if got, ok := ParseISODuration(text); ok != (want != 0) || got != want {
			t.Errorf("%s is %v, %v", text, got, ok)
		}
	}
}
