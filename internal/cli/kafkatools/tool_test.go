package kafkatools

import "testing"

func TestToolNames(t *testing.T) {
	for program, want := range map[string]string{
		"/opt/kafka/bin/kafka-topics.sh": "kafka-topics", "kafka-configs": "kafka-configs", "barnabas": "", "./bin/barnabas": "", "/kafka-x/barnabas": "",
	} {
		if got := ToolName(program); got != want {
			t.Errorf("%s is %q", program, got)
		}
	}
}
