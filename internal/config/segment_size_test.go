package config

import "testing"

// Apache Kafka accepts the value, so it is not rejected.
func TestCompactedSegmentsHaveRoomToGrow(t *testing.T) {
	c, err := Load(Options{Overrides: []string{"log.segment.bytes=2147483647", "log.dirs=" + t.TempDir()}})
	if err != nil {
		t.Fatal(err)
	}
	for policy, want := range map[string]int64{"delete": 1<<31 - 1, "compact": 1 << 30, "compact,delete": 1 << 30} {
		if got := c.Topic(map[string]string{"cleanup.policy": policy}).SegmentSize; got != want {
			t.Errorf("%s: segments of %d bytes, want %d", policy, got, want)
		}
	}
}
