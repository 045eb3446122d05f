package cli_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/cli"
)

func newRandom(t *testing.T) *rand.Rand {
	seed := rand.Uint64()
	t.Log("seed", seed)
	return rand.New(rand.NewPCG(seed, 0))
}

func newClient(t *testing.T, address string, opts ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(opts, kgo.SeedBrokers(address), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func writeTemporary(t *testing.T, name, text string) string {
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// streams runs a command that has to succeed, and returns its two outputs.
func (o *operator) streams(args ...string) (stdout, stderr string) {
	o.t.Helper()
	var out, notes bytes.Buffer
	if cli.Run(append(args, "-b", o.bootstrap), cli.Streams{Stdout: &out, Stderr: &notes, Getenv: func(string) string { return "" }}) != 0 {
		o.t.Fatalf("%q: %s", args, &notes)
	}
	return out.String(), notes.String()
}

func TestRandomRecordsSurviveTheRoundTrip(t *testing.T) {
	o, random := withRegistry(t), newRandom(t)
	o.run(0, "topic", "create", "from", "to", "-p", "3")
	o.run(0, "schema", "register", "a", writeTemporary(t, "a.avsc", `{"type":"array","items":"int"}`))
	o.run(0, "schema", "register", "b", writeTemporary(t, "b.proto", `syntax = "proto3"; message M { int32 n = 1; }`))
	// The data with schemas is valid, but an encoder would write it differently.
	pieces := []string{"", "a", `"\`, "\n\t\r\x00\x1f", "<é\u2028\ufffd😀", "\xff", "\xed\xa0\x80",
		"\x00\x00\x00\x00\x01\x02\x02\x02\x04\x00", "\x00\x00\x00\x00\x02\x00\x08\x00\x10\x07"}
	data := func() (b []byte) {
		for range random.IntN(3) {
			b = append(append([]byte{}, b...), pieces[random.IntN(len(pieces))]...)
		}
		return b
	}
	var written []*kgo.Record
	for range 1000 {
		r := &kgo.Record{Topic: "from", Partition: random.Int32N(3), Key: data(), Value: data(), Timestamp: time.Now().Add(-time.Duration(random.Int64N(1e12)))}
		for range random.IntN(3) {
			r.Headers = append(r.Headers, kgo.RecordHeader{Key: string(data()), Value: data()})
		}
		written = append(written, r)
	}
	c := newClient(t, o.bootstrap, kgo.ConsumeTopics("to"))
	if err := c.ProduceSync(t.Context(), written...).FirstErr(); err != nil {
		t.Fatal(err)
	}
	lines, _ := o.streams("consume", "from", "-o", "beginning", "-e", "-o", "json")
	lines = strings.ReplaceAll(lines, `"keyJson":[1,2]`, `"keyJson":[1, 2]`) // not an edit
	o.expect("wrote 1000 records", o.run(0, "produce", "to", "--json", "-f", writeTemporary(t, "lines", lines)))
	describe := func(r *kgo.Record) string {
		return fmt.Sprintf("%d %d %d %#v %#v %#v", r.Partition, r.Offset, r.Timestamp.UnixMilli(), r.Key, r.Value, append([]kgo.RecordHeader{}, r.Headers...))
	}
	missing := map[string]bool{}
	for _, r := range written {
		missing[describe(r)] = true
	}
	for len(missing) > 0 {
		for _, r := range c.PollFetches(t.Context()).Records() {
			if !missing[describe(r)] {
				t.Fatalf("%s was not written", describe(r))
			}
			delete(missing, describe(r))
		}
	}
}

// Batches of other partitions are in flight when the rejection arrives.
func TestRejectionCountsAllWrittenLines(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	o := oneBroker(t)
	o.run(0, "topic", "create", "t", "-p", "6", "-c", "cleanup.policy=compact")
	var lines strings.Builder
	for n := 1; n <= 60_000; n++ {
		fmt.Fprintf(&lines, "%d:%0200d\n", n, n)
	}
	var printed strings.Builder // the lines come through a pipe, because a file would be rejected before its first record
	code := cli.Run([]string{"produce", "t", "-K", ":", "--null", "30000", "-b", o.bootstrap},
		cli.Streams{Stdin: strings.NewReader(lines.String()), Stdout: &printed, Stderr: &printed, Getenv: func(string) string { return "" }})
	out := printed.String()
	if code != 1 {
		t.Fatalf("exit code %d: %s", code, out)
	}
	o.expect("at line 30000", out)
	o.expect(fmt.Sprintf(" %d records had been written", len(o.run(0, "consume", "t", "-o", "beginning", "-e", "-f", "x"))), out)
}
