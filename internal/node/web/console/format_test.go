package console

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/client/replay"
)

func TestContentIsShownAsWhatItIs(t *testing.T) {
	for _, tt := range []struct {
		name, content, form, text, short string
		cut                              bool
	}{
		{"text", "tea\tand\nhoney", "text", "tea\tand\nhoney", `tea\tand\nhoney`, false},
		{"JSON", ` {"a":[1]}`, "JSON", "{\n  \"a\": [\n    1\n  ]\n}", "", false},
		{"almost JSON", `{"a":`, "text", `{"a":`, `{"a":`, false},
		{"bytes", "\x00\x01\xff", "hex", "00000000  00 01 ff                                          |...|", "0001ff", false},
		{"a backslash", "C:\\new\n", "text", "C:\\new\n", `C:\\new\n`, false},
		{"an integer", "\x00\x00\x01\x00", "int32", "256", "256", false},
		{"Avro's bytes", "\"\\u0001\x7f\u0085\"", "text", `"\u0001\u007f\u0085"`, `"\u0001\u007f\u0085"`, false},
		{"deep JSON", "[[[[[[[[[[[[[[[1]]]]]]]]]]]]]]]", "JSON", "[[[[[[[[[[[[[[[1]]]]]]]]]]]]]]]", "", false},
		{"long text whose cut divides a character", strings.Repeat("ä", 100), "text", strings.Repeat("ä", 31), "", true},
		{"the same, one byte further", "x" + strings.Repeat("€", 100), "text", "x" + strings.Repeat("€", 20), "", true},
		{"text that runs backwards", "a\u202eb", "text", `a\u202eb`, "", false},
		{"an emoji of several", "👩\u200d🚀", "text", "👩\u200d🚀", "", false},
	} {
		c := formatForDisplay([]byte(tt.content), 63, true)
		if c.Form != tt.form || c.Text != tt.text || c.Cut != tt.cut || (tt.short != "" && c.Short != tt.short) {
			t.Errorf("%s: %+v", tt.name, c)
		}
	}
}

func TestNumbersAreReadable(t *testing.T) {
	for n, want := range map[int64]string{-1: "–", 0: "0 B", 1023: "1023 B", 1024: "1.0 KiB", 1<<20 - 1: "1.0 MiB", 150 << 20: "150 MiB", 1 << 40: "1.0 TiB"} {
		if got := sizeText(n); got != want {
			t.Errorf("%d bytes: %s, want %s", n, got, want)
		}
	}
	for n, want := range map[int]string{-1: "–", 0: "0", 9999: "9999", 10000: "10\u202f000", 1234567: "1\u202f234\u202f567"} {
		if got := numberText(n); got != want {
			t.Errorf("%d: %s, want %s", n, got, want)
		}
	}
}

// Records of the form are where clients look for the key.
func TestPartitionIsThatOfOtherClients(t *testing.T) {
	topic := kgo.StickyKeyPartitioner(nil).ForTopic("t")
	for n := range 100 {
		key := strings.Repeat("kéy", n/7) + strings.Repeat("x", n)
		if n == 0 {
			key = "k"
		}
		if got, want := replay.Partitioner("murmur2_random").Partition([]byte(key), 7), topic.Partition(&kgo.Record{Key: []byte(key)}, 7); int(got) != want {
			t.Errorf("%q: partition %d, want %d", key, got, want)
		}
	}
}
