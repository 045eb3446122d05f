package cli_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/cli"
)

func TestCopyKeepsSettingsAndGroups(t *testing.T) {
	prod, test := brokertest.Start(t), brokertest.Start(t)
	run := func(code int, text string, args ...string) string {
		t.Helper()
		var out bytes.Buffer
		got := cli.Run(append(args, "--timeout", "1m"),
			cli.Streams{Stdin: strings.NewReader(""), Stdout: &out, Stderr: &out, Getenv: func(string) string { return "" }})
		if got != code || !strings.Contains(out.String(), text) {
			t.Fatalf("%v: exit code %d, want %d with %q:\n%s", args, got, code, text, out.String())
		}
		return out.String()
	}
	from, to := "--bootstrap-server="+prod.Address(), "--to="+test.Address()
	run(0, "", "topic", "create", "orders-eu", "-p", "2", "-c", "retention.ms=7d", from)
	run(0, "", "topic", "create", "orders-us", "-p", "1", from)
	cl, err := kgo.NewClient(kgo.SeedBrokers(prod.Address()), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	for i := range 20 { // ten records in each partition
		r := &kgo.Record{Topic: "orders-eu", Partition: int32(i % 2), Key: []byte("k"), Headers: []kgo.RecordHeader{{Key: "user", Value: []byte("ann@example.com")}},
			Value: fmt.Appendf(nil, `{"n":%d,"email":"ann%d@example.com","items":[{"name":"ann","price":12}]}`, i, i%4)}
		if i == 19 {
			r.Value = nil
		}
		if err := cl.ProduceSync(t.Context(), r).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	offsets := kadm.Offsets{}
	offsets.AddOffset("orders-eu", 0, 7, -1)
	offsets.AddOffset("orders-eu", 1, 10, -1)
	if _, err := kadm.NewClient(cl).CommitOffsets(t.Context(), "billing", offsets); err != nil {
		t.Fatal(err)
	}

	run(2, "--to is required", "copy", "orders*", from)
	run(1, "no topic bills", "copy", "bills", from, to)
	run(1, "the same cluster", "copy", "orders-eu", from, "--to="+prod.Address())
	copied := run(0, "orders-eu", "copy", "orders*", from, to, "--groups", "--max", "5", "--since", "-1d")
	for _, want := range []string{"orders-eu           2       10       1", "orders-us           1        0       0"} {
		if !strings.Contains(copied, want) {
			t.Errorf("the result lacks %q:\n%s", want, copied)
		}
	}
	records := run(0, "", "consume", "orders-eu", "--from-beginning", "-e", "-o", "json", "--bootstrap-server="+test.Address())
	if n := strings.Count(records, "\n"); n != 10 || strings.Count(records, "ann@example.com") != 10 || strings.Count(records, `\"price\":12`) != 9 {
		t.Errorf("the copy has %d records:\n%s", n, records)
	}
	run(0, "retention.ms=", "topic", "describe", "orders-eu", "--bootstrap-server="+test.Address())
	// Of partition 0 the copy has the offsets 5 to 9, so 7 is 2 there; partition 1 was read to its end.
	lag := run(0, "billing", "group", "offsets", "billing", "--bootstrap-server="+test.Address())
	for _, want := range []string{"orders-eu          0          2    5    3", "orders-eu          1          5    5    0"} {
		if !strings.Contains(lag, want) {
			t.Errorf("the offsets of the group lack %q:\n%s", want, lag)
		}
	}
	run(1, "records have been written to it", "copy", "orders-eu", from, to)
}

func TestCopyTakesProfiles(t *testing.T) {
	from, to, home := oneBroker(t), oneBroker(t), t.TempDir()
	run := func(code int, line string) {
		t.Helper()
		var out strings.Builder
		getenv := func(name string) string { return map[string]string{"XDG_CONFIG_HOME": home}[name] }
		if got := cli.Run(strings.Fields(line), cli.Streams{Stdout: &out, Stderr: &out, Getenv: getenv}); got != code {
			t.Fatalf("%s: exit code %d: %s", line, got, &out)
		}
	}
	from.run(0, "produce", "large", "one", "two")
	from.run(0, "produce", "a", "one")
	run(0, "profile create prod -b "+from.bootstrap)
	run(0, "profile create dev -b "+to.bootstrap)
	run(1, "copy large --from prod --to deb")
	run(0, "copy large a --from prod --to dev")
	to.await(`SIZE\nlarge .*\na `, "cluster", "log-dirs")
}
