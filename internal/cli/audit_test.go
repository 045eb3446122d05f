package cli_test

import (
	"bytes"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/base/keys"
)

func TestAuditSearchAndVerify(t *testing.T) {
	dir := t.TempDir()
	path, key := filepath.Join(dir, "audit.log"), filepath.Join(dir, "audit.key")
	if _, err := keys.CreateFile(key); err != nil {
		t.Fatal(err)
	}
	b := brokertest.Start(t, "barnabas.audit.log.file="+path, "barnabas.audit.key.file="+key, "num.partitions=1",
		"barnabas.console.listener=HTTP://127.0.0.1:0", "barnabas.http.listeners=HTTP://127.0.0.1:0")
	o := newOperator(t, []*brokertest.Broker{b})
	want := func(output, pattern string) {
		t.Helper()
		if !regexp.MustCompile(pattern).MatchString(output) {
			t.Errorf("%q does not match %s", output, pattern)
		}
	}
	finish := func(resp *http.Response, err error) {
		t.Helper()
		if err != nil || resp.StatusCode != http.StatusOK {
			t.Fatal(resp, err)
		}
		io.Copy(io.Discard, resp.Body)
		resp.Body.Close()
	}
	search := func(args ...string) string { return o.run(0, append([]string{"audit", "search", path}, args...)...) }
	verify := func(code int, args ...string) string {
		return o.run(code, append([]string{"audit", "verify", path, "--key-file", key, "--node"}, args...)...)
	}

	o.run(0, "topic", "create", "pay", "-c", "barnabas.audit.access=true")
	o.run(0, "topic", "create", "pay-0")
	finish(http.Post("http://"+b.Address("HTTP")+"/topics/pay", "application/vnd.kafka.json.v2+json", strings.NewReader(`{"records":[{"value":1}]}`)))
	finish(http.Get("http://" + b.Address("CONSOLE") + "/topics/pay/records?from=oldest"))
	want(search("--topic", "pay", "--operation", "write", "-o", "json"), `^\{"seq":.*"barnabas-rest".*\n$`)
	want(search("--kind", "access", "--operation", "read", "-o", "json"), `"barnabas-console"`)
	want(search("--topic", "pay", "--kind", "administration", "--since", "-1h", "--principal", "ANONYMOUS"), `^\S+ 1/[23] .*CreateTopics.*\n$`)
	want(search("--until", "-1h")+search("--principal", "User:bob"), `^$`)
	o.run(2, "audit", "search", path, "--kind", "read")
	o.run(1, "audit", "search", path+"x")

	b.Restart()
	intact := verify(0, "1")
	want(intact, `entries 1 to \d+ of node 1 are intact`)
	want(verify(1, "2"), "no head")
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(path, int64(bytes.IndexByte(text, '\n')+1)); err != nil {
		t.Fatal(err)
	}
	want(verify(1, "1", "--head", regexp.MustCompile(`v1:\S+`).FindString(intact)), "entry 2 was removed")
	want(verify(0, "1", "--no-head"), "are not found")
	b.Restart()
	o.run(0, "topic", "create", "later")
	want(verify(1, "1"), "entry 2 was removed")
}
