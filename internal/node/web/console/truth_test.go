package console_test

import (
	"bytes"
	"fmt"
	"html"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// withTopic starts a broker with a topic t of two partitions.
func withTopic(t *testing.T, settings ...string) (*kgo.Client, *person) {
	t.Helper()
	b := startBroker(t, append(settings, "barnabas.console.listener=HTTP://127.0.0.1:0", "num.partitions=2")...)
	c := client(t, b, kgo.AllowAutoTopicCreation(), kgo.DefaultProduceTopic("t"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	produce(t, c, kgo.StringRecord("first"), kgo.StringRecord("second"), kgo.StringRecord("third"))
	p := visitor(t, b)
	p.get("/topics/t/write")
	return c, p
}

func TestCommandsAndFormsMeanWhatWasEntered(t *testing.T) {
	c, alice := withTopic(t)
	offsets := kadm.Offsets{}
	offsets.AddOffset("t", 0, 1, -1)
	if err := kadm.NewClient(c).CommitAllOffsets(t.Context(), "g", offsets); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		name, path string
		fields     []string
		has, lacks string
	}{
		{"a time is in UTC", "/group/reset", []string{"id", "g", "to", "time", "at", "2001-01-31 15:04"}, "--to-datetime 2001-01-31T15:04:00Z", ""},
		{"a time of records is in UTC", "/topics/t/records?from=time&at=2001-01-31", nil, "--since 2001-01-31T00:00:00Z", ""},
		{"a time before 1970 is not the end", "/group/reset", []string{"id", "g", "to", "time", "at", "1969-12-31T23:59:59.999Z"}, `value="t/0/0"`, ""},
		{"a preview changes nothing", "/group/reset", []string{"id", "g", "to", "latest", "do", "command"}, "--to-latest", "--execute"},
		{"a topic moves as a whole", "/group/reset", []string{"id", "g", "topic", "t", "to", "latest"}, "--topic t --to-latest --execute", ""},
		{"a failed plan is no other reset", "/group/reset", []string{"id", "g", "do", "execute", "move", "t/7/3", "plan", "x"},
			`role="alert"`, "--to-earliest --execute"},
		{"browsers drop the first line end of a textarea", "/topics/t/write?value=%0Av", nil, ">\n\nv</textarea>", ""},
		{"spaces around the equals sign", "/topics/t/settings", []string{"set", "retention.ms = 5", "do", "command"}, "-c retention.ms=5", ""},
		{"a setting is no option", "/brokers/all/settings", []string{"reset", "--help", "do", "command"}, "config delete cluster -- --help", ""},
		{"records before an offset", "/topics/t/records?partition=0&from=before&at=2", nil, "--offset 0 -n 2", ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p := *alice
			p.t = t
			if tt.fields == nil {
				p.get(tt.path)
			} else {
				p.post(tt.path, tt.fields...)
			}
			p.wants(tt.path, 200, tt.has)
			if tt.lacks != "" {
				p.lacks(tt.path, tt.lacks)
			}
		})
	}
}

// Old matches of a quiet partition must not take the place of newer ones that are further from the end of a busy one.
func TestNewestMatchesOfAllPartitionsAreShown(t *testing.T) {
	c, p := withTopic(t)
	now := time.Now()
	records := []*kgo.Record{{Value: []byte("match old"), Timestamp: now.Add(-time.Hour)}, {Partition: 1, Value: []byte("match new"), Timestamp: now}}
	for range 2500 {
		records = append(records, &kgo.Record{Partition: 1, Value: []byte("other"), Timestamp: now})
	}
	produce(t, c, records...)
	p.get("/topics/t/records?find=match&limit=1")
	p.wants("the newest match", 200, "match new")
	p.get("/topics/t/records?find=match&limit=1&from=live")
	p.wants("a live search", 200, "match new", "Older records")
}

// A page searches for a limited time. The next one goes on where it has ended.
func TestASearchGoesOnWhereItEnded(t *testing.T) {
	c, p := withTopic(t)
	large := bytes.Repeat([]byte("x"), 900<<10)
	for range 80 {
		produce(t, c, &kgo.Record{Partition: 1, Value: large})
	}
	produce(t, c, &kgo.Record{Partition: 1, Key: []byte("k"), Value: []byte("the needle")})
	newer := regexp.MustCompile(`<a href="([^"]+)">(?:Newer|Older) records</a>`)
	for _, from := range []string{"oldest", "newest"} {
		p.get("/topics/t/records?partition=1&key=k&from=" + from)
		for pages := 1; !strings.Contains(p.page, "the needle"); pages++ {
			m := newer.FindStringSubmatch(p.page)
			if m == nil || pages > 81 {
				t.Errorf("from the %s: the links do not lead to the record", from)
				break
			}
			p.get(fmt.Sprint("/topics/t/records", html.UnescapeString(m[1])))
		}
	}
}

func TestRecordPageSaysWhichHeadersItLeavesOut(t *testing.T) {
	c, p := withTopic(t)
	produce(t, c, &kgo.Record{Partition: 1, Headers: make([]kgo.RecordHeader, 103)},
		&kgo.Record{Partition: 1, Headers: []kgo.RecordHeader{{Key: "large", Value: make([]byte, 300<<10)}}})
	p.get("/topics/t/records/1/0")
	p.wants("many headers", 200, "Not shown: 3 more headers.")
	p.get("/topics/t/records/1/1")
	p.wants("large headers", 200, "The headers are too large to be shown.")
}
