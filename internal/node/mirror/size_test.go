package mirror_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
)

// The plan, the status and the result of each step are longer than a string of the protocol.
func TestCommandsWorkOnLargeMirror(t *testing.T) {
	t.Parallel()
	for _, stop := range []string{"failover", "promote"} {
		source, target := startSite(t), startSite(t)
		var topics []brokertest.Topic
		for i := range 130 {
			topics = append(topics, brokertest.Topic{Name: fmt.Sprintf("%s-%03d", strings.Repeat("t", 200), i), Partitions: 1})
		}
		source.CreateTopics(topics...)
		for _, line := range []string{"mirror create m * --from " + source.Bootstrap(), createLine(source, "*"), "mirror describe",
			"mirror " + stop + " m -x --wait 2m"} {
			out, ok := target.try(line)
			if !ok {
				t.Fatalf("%s:\n%s", line, out)
			}
			for _, topic := range topics {
				contains(t, out, topic.Name)
			}
		}
		out, _ := target.try("mirror describe")
		equal(t, "writable topics", strings.Count(out, "  writable "), len(topics))
	}
}
