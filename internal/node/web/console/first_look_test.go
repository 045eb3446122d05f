package console_test

import (
	"fmt"
	"strings"
	"testing"
)

func TestOverviewOfATopicShowsHowLongItKeepsRecords(t *testing.T) {
	b := startBroker(t, secured()...)
	alice := logIn(t, b, "alice", "secret")
	for i, tt := range []struct{ flags, retention, policy string }{
		{"", "7d", "delete"},
		{" -c retention.ms=-1", "unlimited", "delete"},
		{" -c retention.ms=1h -c retention.bytes=1048576 -c cleanup.policy=compact,delete", "1h or 1.0 MiB per partition", "compact, delete"},
		{" -c retention.ms=-1 -c retention.bytes=1048576", "1.0 MiB per partition", "delete"},
		{" -c cleanup.policy=compact", "last value of each key", "compact"},
	} {
		run(t, b, fmt.Sprint("barnabas topic create t", i, tt.flags))
		alice.get(fmt.Sprint("/topics/t", i))
		alice.wants(tt.flags, 200, "Retention</dt><dd>"+tt.retention+"<", "Cleanup policy</dt><dd>"+tt.policy+"<")
	}
	run(t, b, "barnabas acl create --allow-principal User:bob --operation Describe --topic t0")
	bob := logIn(t, b, "bob", "other")
	bob.get("/topics/t0")
	bob.wants("without DescribeConfigs", 200, "Partitions")
	bob.lacks("without DescribeConfigs", "Retention")
}

func TestComparisonOpensAtTheFirstChange(t *testing.T) {
	b := startBroker(t, secured("barnabas.http.listeners=HTTP://127.0.0.1:0")...)
	var fields []string
	for i := range 31 {
		fields = append(fields, fmt.Sprintf(`{"name":"f%d","type":"int","default":0}`, i))
	}
	for _, count := range []int{30, 31} {
		register(t, b, "wide-value", `{"type":"record","name":"Wide","fields":[`+strings.Join(fields[:count], ",")+`]}`)
	}
	alice := logIn(t, b, "alice", "secret")
	alice.get("/schema/compare?subject=wide-value&from=1&to=2")
	folded, rest, _ := strings.Cut(alice.page, "</details>")
	context, _, hasChange := strings.Cut(rest, "<ins>")
	if !strings.Contains(folded, "Wide") || !hasChange || strings.Count(context, "<span>") > 10 {
		t.Errorf("the page is\n%s", alice.page)
	}
}
