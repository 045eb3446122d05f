package recordio

import "testing"

// Lines of Windows' files end with a carriage return, which Java does not count to the line.
func TestConsoleProducerReadsLinesAsJava(t *testing.T) {
	o := ProduceOptions{Partition: -1, TimestampMs: -1, KeySeparator: ":", AsJava: true, KeyOptional: true}
	for line, want := range map[string][2]string{"k:v\r": {"k", "v"}, "k:v": {"k", "v"}, "none\r": {"", "none"}} {
		if r, err := o.lineToRecord([]byte(line)); err != nil || string(r.Key) != want[0] || string(r.Value) != want[1] {
			t.Errorf("%q: %+v, %v", line, r, err)
		}
	}
}
