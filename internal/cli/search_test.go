package cli_test

import (
	"bytes"
	"fmt"
	"html"
	"io"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/testkit"
)

// fillWithTransactions writes transactions of two producers in turn, some of which abort, and then "end" to each partition.
func fillWithTransactions(t *testing.T, b *brokertest.Broker, random *rand.Rand) {
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	producers := []*kgo.Client{newClient(t, b.Address(), kgo.TransactionalID("a"), kgo.ProducerBatchCompression(kgo.ZstdCompression())),
		newClient(t, b.Address(), kgo.TransactionalID("b"), kgo.ProducerBatchCompression(kgo.NoCompression()))}
	for range 10 {
		for _, c := range producers {
			must(c.BeginTransaction())
			batch := make([]*kgo.Record, 20+random.IntN(60))
			for i := range batch {
				batch[i] = &kgo.Record{Topic: "t", Partition: random.Int32N(3), Key: fmt.Append(nil, random.IntN(200)),
					Timestamp: time.Now().Add(-time.Duration(random.Int64N(1e11))),
					Value:     fmt.Appendf(nil, `{"n":%d,"pad":"%s"}`, random.IntN(5), strings.Repeat("x", random.IntN(4000)))}
			}
			must(c.ProduceSync(t.Context(), batch...).FirstErr())
		}
		for _, c := range producers {
			must(c.EndTransaction(t.Context(), random.IntN(3) > 0))
		}
	}
	for p := range int32(3) {
		must(newClient(t, b.Address()).ProduceSync(t.Context(), &kgo.Record{Topic: "t", Partition: p, Key: []byte("end"), Value: []byte("{}")}).FirstErr())
	}
}

// plainMatches reads the topic with the library's consumer, and returns the places of the records whose n is 3.
func plainMatches(t *testing.T, b *brokertest.Broker, isolation kgo.IsolationLevel) (places []string, count int) {
	c := newClient(t, b.Address(), kgo.ConsumeTopics("t"), kgo.FetchIsolationLevel(isolation), kgo.FetchMaxWait(50*time.Millisecond))
	for ends := 0; ends < 3; {
		for _, r := range c.PollFetches(t.Context()).Records() {
			count++
			if string(r.Key) == "end" {
				ends++
			} else if bytes.HasPrefix(r.Value, []byte(`{"n":3`)) {
				places = append(places, fmt.Sprintf("%d/%d", r.Partition, r.Offset))
			}
		}
	}
	slices.Sort(places)
	return places, count
}

// searchInSteps ends each run of consume early, and continues as it says.
func searchInSteps(o *operator, random *rand.Rand, flags ...string) (places []string) {
	for rest := []string{}; ; {
		command := strings.Fields(`consume t -e --filter value.n==3 -f %p/%o\n -n ` + strconv.Itoa(random.IntN(25)))
		out, notes := o.streams(slices.Concat(command, flags, rest)...)
		places = append(places, strings.Fields(out)...)
		rest = strings.Fields(regexp.MustCompile(`--continue \S+`).FindString(notes))
		if len(rest) == 0 {
			return places
		}
	}
}

// unmarkedMatches returns the places of the matches that -o json does not mark as aborted.
func unmarkedMatches(o *operator) (places []string) {
	place := regexp.MustCompile(`"partition":(\d+),"offset":(\d+)`)
	for line := range strings.Lines(o.lines("t", "--filter", "value.n==3")) {
		if !strings.Contains(line, `"transaction":"aborted"`) {
			places = append(places, strings.Join(place.FindStringSubmatch(line)[1:], "/"))
		}
	}
	return places
}

// searchInPages follows the links of the console.
func searchInPages(t *testing.T, b *brokertest.Broker, from string, limit int) (places []string) {
	for query := fmt.Sprintf("?where=value.n%%3D%%3D3&from=%s&limit=%d", from, limit); ; {
		resp, err := http.Get("http://" + b.Address("CONSOLE") + "/topics/t/records" + query)
		if err != nil {
			t.Fatal(err)
		}
		page, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		for _, m := range regexp.MustCompile(`records/(\d+/\d+)" data-record-link`).FindAllSubmatch(page, -1) {
			places = append(places, string(m[1]))
		}
		next := regexp.MustCompile(`data-next><a href="([^"]*)"`).FindSubmatch(page)
		if next == nil {
			return places
		}
		query = html.UnescapeString(string(next[1]))
	}
}

func TestContinuedSearchFindsWhatAPlainReadFinds(t *testing.T) {
	for _, kind := range []string{"transactional", "compacted", "tiered"} {
		t.Run(kind, func(t *testing.T) {
			random, settings := newRandom(t), []string{"barnabas.console.listener=HTTP://127.0.0.1:0"}
			var b *brokertest.Broker
			if kind == "tiered" {
				b = startTiered(t, append(settings, "barnabas.remote.storage.url=file://"+t.TempDir())...)
			} else {
				b = brokertest.Start(t, settings...)
			}
			o := newOperator(t, []*brokertest.Broker{b})
			o.run(0, "topic", "create", "t", "-p", "3")
			fillWithTransactions(t, b, random)
			plainMatches(t, b, kgo.ReadCommitted()) // waits for the markers
			_, written := plainMatches(t, b, kgo.ReadUncommitted())
			switch kind {
			case "tiered":
				awaitOffload(t, b, "t")
			case "compacted":
				o.run(0, "topic", "alter", "t", "-c", "cleanup.policy=compact", "-c", "max.compaction.lag.ms=600000", "-x")
				b.Advance(time.Hour)
			}
			committed, _ := plainMatches(t, b, kgo.ReadCommitted())
			all, count := plainMatches(t, b, kgo.ReadUncommitted())
			if (kind == "compacted") != (count < written) {
				t.Fatalf("the topic has %d of %d records", count, written)
			}
			for way, tt := range map[string]struct{ got, want []string }{
				"consume":             {searchInSteps(o, random), committed},
				"consume uncommitted": {searchInSteps(o, random, "--read-uncommitted"), all},
				"consume committed":   {searchInSteps(o, random, "--read-committed"), committed},
				"consume unmarked":    {unmarkedMatches(o), committed},
				"console, newest":     {searchInPages(t, b, "newest", 3+random.IntN(20)), all},
				"console, oldest":     {searchInPages(t, b, "oldest", 3+random.IntN(20)), all},
			} {
				slices.Sort(tt.got)
				if !slices.Equal(tt.got, tt.want) {
					t.Errorf("%s finds\n%v, not\n%v", way, tt.got, tt.want)
				}
			}
		})
	}
}

func TestConsumeSaysThatTransactionsHideAllRecords(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	b.CreateTopics(brokertest.Topic{Name: "t", Partitions: 1})
	producer := newClient(t, b.Address(), kgo.TransactionalID("a"))
	if err := producer.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	if err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte("x")}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	says := func(want string) {
		t.Helper()
		testkit.Eventually(t, want, func() error {
			var out, errs bytes.Buffer
			code := cli.Run([]string{"consume", "t", "-e", "--from-beginning", "--read-committed", "-b", b.Address()},
				cli.Streams{Stdin: strings.NewReader(""), Stdout: &out, Stderr: &errs, Getenv: func(string) string { return "" }})
			if code != 0 || out.Len() > 0 || !strings.Contains(errs.String(), want) {
				return fmt.Errorf("exit code %d, output %q, errors %q", code, &out, &errs)
			}
			return nil
		})
	}
	says("a transaction is still open")
	if err := producer.EndTransaction(t.Context(), kgo.TryAbort); err != nil {
		t.Fatal(err)
	}
	says("records that were aborted")
}
