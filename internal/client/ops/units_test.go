package ops

import "testing"

func TestConfigValuesWithUnits(t *testing.T) {
	for _, tt := range []struct{ key, value, want string }{
		{"retention.ms", "1h", "3600000"},
		{"retention.ms", "7d", "604800000"},
		{"retention.ms", "1w1d12h", "734400000"},
		{"retention.ms", "1.5s", "1500"},
		{"retention.ms", "-1", "-1"},
		{"retention.ms", "-1h", "-1h"},
		{"retention.ms", "soon", "soon"},
		{"retention.ms", "99999999999d", "99999999999d"},
		{"retention.ms", "0", "0"},
		{"log.retention.hours", "7d", "168"},
		{"segment.bytes", "10MB", "10485760"},
		{"segment.bytes", "1.1MB", "1153434"},
		{"barnabas.reassignment.bytes.per.second", "1MB", "1048576"},
		{"segment.bytes", "10 MiB", "10485760"},
		{"segment.bytes", "10Mi", "10485760"},
		{"segment.bytes", "1.5g", "1610612736"},
		{"segment.bytes", "100b", "100"},
		{"segment.bytes", "10", "10"},
		{"segment.bytes", "10 apples", "10 apples"},
		{"segment.bytes", "99999999P", "99999999P"},
		{"compression.type", "1h", "1h"},
	} {
		if got, err := ConvertToSettingUnit(tt.key, tt.value); err != nil || got != tt.want {
			t.Errorf("%s=%s became %s, %v; want %s", tt.key, tt.value, got, err, tt.want)
		}
	}
	for key, value := range map[string]string{"log.retention.hours": "90m", "retention.ms": "1us", "log.retention.minutes": "1s"} {
		if got, err := ConvertToSettingUnit(key, value); err == nil {
			t.Errorf("%s=%s became %s", key, value, got)
		}
	}
}

func TestReadableConfigValues(t *testing.T) {
	for _, tt := range []struct{ key, value, want string }{
		{"retention.ms", "604800000", "604800000 (7d)"},
		{"retention.ms", "5400000", "5400000 (1h30m)"},
		{"retention.ms", "90000000", "90000000 (1d1h)"},
		{"retention.ms", "60000", "60000 (1m)"},
		{"retention.ms", "61500", "61500 (1m1.5s)"},
		{"retention.ms", "500", "500"},
		{"retention.ms", "-1", "-1"},
		{"max.compaction.lag.ms", "9223372036854775807", "9223372036854775807 (unlimited)"},
		{"flush.ms", "9223372036854775806", "9223372036854775806"},
		{"segment.bytes", "1073741824", "1073741824 (1.0 GiB)"},
		{"segment.bytes", "100", "100"},
		{"log.retention.hours", "168", "168"},
		{"cleanup.policy", "delete", "delete"},
	} {
		if got := WithReadableUnit(tt.key, tt.value); got != tt.want {
			t.Errorf("%s=%s is shown as %s, want %s", tt.key, tt.value, got, tt.want)
		}
	}
}

func TestSettingsAreWrittenWithExactUnits(t *testing.T) {
	for _, tt := range []struct{ key, value, want string }{
		{"retention.ms", "2592000000", "30d"},
		{"retention.ms", "5400000", "90m"},
		{"retention.ms", "1500", "1500"},
		{"retention.ms", "-1", "-1"},
		{"flush.ms", "9223372036854775807", "9223372036854775807"},
		{"segment.bytes", "10485760", "10MB"},
		{"barnabas.reassignment.bytes.per.second", "1048576", "1MB"},
		{"segment.bytes", "1048588", "1048588"},
		{"flush.messages", "1024000", "1024000"},
	} {
		if got := ConvertFromSettingUnit(tt.key, tt.value); got != tt.want {
			t.Errorf("%s=%s is written as %s, want %s", tt.key, tt.value, got, tt.want)
		}
	}
}
