package cli

import (
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/metadata"
)

func TestFailoverWarnsOfSourceConnectors(t *testing.T) {
	failedOver := metadata.TopicMirror{State: metadata.MirrorWritable}
	promoted := metadata.TopicMirror{State: metadata.MirrorWritable, Planned: true}
	for _, tt := range []struct {
		name      string
		topic     mirrorapi.Topic
		positions []string
		warns     bool
	}{
		{name: "positions", topic: mirrorapi.Topic{Name: "connect-offsets", HasPositions: true}, warns: true},
		{name: "after the failover", topic: mirrorapi.Topic{Name: "connect-offsets", HasPositions: true, TopicMirror: failedOver}, warns: true},
		{name: "promoted earlier", topic: mirrorapi.Topic{Name: "connect-offsets", HasPositions: true, TopicMirror: promoted}},
		{name: "records", topic: mirrorapi.Topic{Name: "orders"}},
		{name: "changelog", topic: mirrorapi.Topic{Name: "totals-changelog", HasPositions: true}},
		{name: "named in --positions", topic: mirrorapi.Topic{Name: "cdc-changelog", HasPositions: true}, positions: []string{"cdc-*"}, warns: true},
	} {
		var out strings.Builder
		writeFailover(&out, mirrorapi.Report{Mirror: metadata.Mirror{Positions: tt.positions}, TopicStates: []mirrorapi.Topic{tt.topic}})
		warning := "warning: source connectors resume at earlier positions, which are in " + tt.topic.Name + ";"
		if strings.Contains(out.String(), warning) != tt.warns {
			t.Errorf("%s: want a warning: %v; the output is\n%s", tt.name, tt.warns, out.String())
		}
	}
}
