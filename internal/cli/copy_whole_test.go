package cli_test

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/cli"
)

// copyRun runs a command, and returns its exit code and all that it prints.
func copyRun(args ...string) (code int, output string) {
	var out bytes.Buffer
	code = cli.Run(append(args, "--timeout", "1m"),
		cli.Streams{Stdin: strings.NewReader(""), Stdout: &out, Stderr: &out, Getenv: func(string) string { return "" }})
	return code, out.String()
}

// withRecords starts a broker whose topic orders has records with these keys and values, and returns a client of it.
func withRecords(t *testing.T, texts ...string) (*brokertest.Broker, *kgo.Client) {
	t.Helper()
	b := brokertest.Start(t, "num.partitions=1")
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.Address()), kgo.DefaultProduceTopic("orders"), kgo.AllowAutoTopicCreation())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	var records []*kgo.Record
	for _, text := range texts {
		records = append(records, kgo.KeyStringRecord(text, text))
	}
	if err := cl.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
		t.Fatal(err)
	}
	return b, cl
}

// A leader that responds with errors for some seconds has not shown that the partition is at its end.
func TestCopyWaitsForAPartitionWithErrors(t *testing.T) {
	t.Parallel()
	prod, _ := withRecords(t, "a", "b", "c")
	prod.AddRule(brokertest.Rule{API: "Fetch", Error: "KAFKA_STORAGE_ERROR", Count: 12, Delay: 200 * time.Millisecond})
	code, output := copyRun("copy", "orders", "--from", prod.Address(), "--to", brokertest.Start(t).Address(), "-o", "json")
	if code != 0 || !strings.Contains(output, `"records": 3`) {
		t.Errorf("exit code %d: %s", code, output)
	}
}

func TestCopyFailsIfTheEndOfAPartitionIsUnknown(t *testing.T) {
	prod, _ := withRecords(t, "a", "b", "c")
	prod.AddRule(brokertest.Rule{API: "ListOffsets", Count: 1, Delay: time.Millisecond}) // where it begins
	prod.AddRule(brokertest.Rule{API: "ListOffsets", Error: "UNKNOWN_SERVER_ERROR"})
	if code, output := copyRun("copy", "orders", "--from", prod.Address(), "--to", brokertest.Start(t).Address()); code != 1 ||
		!strings.Contains(output, "cannot read orders-0") {
		t.Errorf("exit code %d: %s", code, output)
	}
}

// The last offsets before the end have no records for a reader here: the marker of their transaction is behind the end.
func TestCopyEndsAtAbortedRecords(t *testing.T) {
	t.Parallel()
	prod, _ := withRecords(t, "a")
	var writers []*kgo.Client
	for _, id := range []string{"aborted", "open"} {
		cl, err := kgo.NewClient(kgo.SeedBrokers(prod.Address()), kgo.DefaultProduceTopic("orders"), kgo.TransactionalID(id), kgo.TransactionTimeout(10*time.Minute))
		if err == nil {
			t.Cleanup(cl.Close)
			err = cl.BeginTransaction()
		}
		if err == nil {
			err = cl.ProduceSync(t.Context(), kgo.StringRecord(id)).FirstErr()
		}
		if err != nil {
			t.Fatal(err)
		}
		writers = append(writers, cl)
	}
	if err := writers[0].EndTransaction(t.Context(), kgo.TryAbort); err != nil {
		t.Fatal(err)
	}
	o := newOperator(t, []*brokertest.Broker{prod})
	output := o.run(1, "copy", "orders", "--to", brokertest.Start(t).Address(), "-o", "json", "--timeout", "2s")
	o.expect(`"records": 1`, output)
	o.expect("the copy lacks orders-0 from offset 2 on: a transaction is still open there", output)
}

// Old releases have message sets, no topic ids, and no settings in the response to CreateTopics.
func TestCopyWorksWithOldReleases(t *testing.T) {
	from, to := oneBroker(t, "as=0.11"), oneBroker(t, "as=2.3")
	from.run(0, "produce", "orders", "a", "b")
	from.run(0, "copy", "orders", "--to", to.bootstrap, "--replication-factor", "1")
	to.expect("a\nb\n", to.values("orders"))
	oldest := oneBroker(t, "as=0.10")
	oldest.run(0, "produce", "orders", "--no-idempotence", "a", "b")
	oldest.expect("a\nb\n", oldest.values("orders"))
	oldest.expect("no transaction hangs", oneBroker(t, "as=0.10").run(0, "cluster", "hanging-transactions"))
}
