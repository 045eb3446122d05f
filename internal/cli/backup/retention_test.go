package backup

import (
	"maps"
	"strings"
	"testing"
)

func TestRetentionForNewTopic(t *testing.T) {
	parse := func(text string) map[string]string {
		settings := map[string]string{}
		for _, pair := range strings.Fields(text) {
			key, value, _ := strings.Cut(pair, "=")
			settings[key] = value
		}
		return settings
	}
	const target = "cleanup.policy=delete retention.ms=100 retention.bytes=-1"
	for name, tt := range map[string]struct {
		inherited, inTarget string
		minMs               int64
		want                string
	}{
		"equal defaults stay defaults":     {inherited: target, inTarget: target},
		"the source keeps more":            {inherited: "retention.ms=900", inTarget: target, want: "retention.ms=900"},
		"the source keeps less":            {inherited: "retention.ms=5 retention.bytes=7", inTarget: target, want: "retention.ms=5 retention.bytes=7"},
		"the source compacts":              {inherited: "cleanup.policy=compact", inTarget: target, minMs: Forever, want: "cleanup.policy=compact"},
		"an old backup":                    {inTarget: target},
		"an old broker reports no default": {inherited: "retention.ms=100", want: "retention.ms=100"},
		"the flag lengthens":               {inherited: "retention.ms=200", inTarget: target, minMs: 300, want: "retention.ms=300"},
		"the flag does not shorten":        {inherited: "retention.ms=900", inTarget: target, minMs: 300, want: "retention.ms=900"},
		"the flag does not limit":          {inTarget: "cleanup.policy=delete retention.ms=-1", minMs: 300},
		"forever lifts both limits":        {inherited: "retention.bytes=7", inTarget: target, minMs: Forever, want: "retention.ms=-1 retention.bytes=-1"},
	} {
		if got := retentionForNewTopic(parse(tt.inherited), parse(tt.inTarget), tt.minMs); !maps.Equal(got, parse(tt.want)) {
			t.Errorf("%s: %v, want %s", name, got, tt.want)
		}
	}
}
