package registry_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/brokertest"
)

// filled returns a text of exactly size bytes: head, as many numbered parts as fit, spaces, and tail.
func filled(size int, head, part, tail string) string {
	text := fmt.Appendf([]byte(head), part, 0)
	for i := 1; len(text)+2*len(part)+len(tail) < size; i++ {
		text = fmt.Appendf(append(text, ','), part, i)
	}
	return string(text) + strings.Repeat(" ", size-len(text)-len(tail)) + tail
}

func wideAvro(size int) sr.Schema {
	return avro(filled(size, `{"type":"record","name":"R","fields":[`, `{"name":"c%d","type":["null","string"],"default":null}`, "]}"))
}

func wideJSON(size int) sr.Schema {
	return sr.Schema{Type: sr.TypeJSON,
		Schema: filled(size, `{"properties":{`, `"c%d":{"oneOf":[{"type":"null"},{"type":"string"}]}`, `},"additionalProperties":false}`)}
}

// With its escapes, each of the records is longer than the default max.message.bytes.
func TestSchemasOfOneMegabyteEvolve(t *testing.T) {
	b := brokertest.Start(t, "barnabas.http.listeners=HTTP://127.0.0.1:0")
	c, ctx := client(t, b, ""), t.Context()
	for subject, wide := range map[string]func(int) sr.Schema{"a-value": wideAvro, "j-value": wideJSON} {
		for _, size := range []int{1 << 17, 1 << 20} {
			_, err := c.RegisterSchema(ctx, subject, wide(size), -1, -1)
			wantCode(t, fmt.Sprint(subject, " with ", size), err, 0)
		}
		_, err := c.RegisterSchema(ctx, subject, wide(1<<20+1), -1, -1)
		wantCode(t, subject+" with a byte more", err, 42209)
	}
	user := avro(`["null","R"]` + strings.Repeat(" ", 1000))
	user.References = []sr.SchemaReference{{Name: "R", Subject: "a-value", Version: 2}}
	_, err := c.RegisterSchema(ctx, "u-value", user, -1, -1)
	wantCode(t, "too large with its references", err, 42209)
}

func TestSettingRaisesTheSizeOfSchemas(t *testing.T) {
	b := brokertest.Start(t, "barnabas.http.listeners=HTTP://127.0.0.1:0", "barnabas.schemas.max.bytes=2000000")
	for size, code := range map[int]int{1_900_000: 0, 2_000_001: 42209} {
		_, err := client(t, b, "").RegisterSchema(t.Context(), "t-value", avro(`{"type":"int","a":"`+strings.Repeat("a", size)+`"}`), -1, -1)
		wantCode(t, fmt.Sprint(size, " bytes"), err, code)
	}
}
