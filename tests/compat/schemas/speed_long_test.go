//go:build long

package schemas

import (
	"bufio"
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/procfs"
)

var measure = flag.Duration("measure", 4*time.Second, "how long each load of TestSpeedOfREST lasts")

const (
	clients           = 16
	recordsPerRequest = 100
	recordBytes       = 1000
)

// requestOf returns a request of v2. Its records have random letters.
func requestOf(t *testing.T, format string, schemaID int) []byte {
	var records []map[string]any
	for i := range recordsPerRequest {
		letters := make([]byte, recordBytes)
		for j := range letters {
			letters[j] = 'a' + byte(rand.IntN(26))
		}
		var value any = letters
		if format != "binary" {
			value = map[string]any{"id": i, "note": string(letters)}
		}
		records = append(records, map[string]any{"value": value})
	}
	request := map[string]any{"records": records}
	if format == "avro" {
		request["value_schema_id"] = schemaID
	}
	body, err := json.Marshal(request)
	check(t, err)
	return body
}

// load lets all clients send a request again and again, at least once. It returns how many records were written.
func load(t *testing.T, url, format string, body []byte, d time.Duration) int64 {
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: clients}}
	defer client.CloseIdleConnections()
	var written atomic.Int64
	var all sync.WaitGroup
	end := time.Now().Add(d)
	for range clients {
		all.Go(func() {
			for more := true; more; more = time.Now().Before(end) {
				response, err := client.Post(url, "application/vnd.kafka."+format+".v2+json", bytes.NewReader(body))
				if err != nil {
					t.Error(err)
					return
				}
				text, _ := io.ReadAll(response.Body)
				response.Body.Close()
				if response.StatusCode != http.StatusOK {
					t.Errorf("%s: %.300s", url, text)
					return
				}
				written.Add(recordsPerRequest)
			}
		})
	}
	all.Wait()
	if written.Load() == 0 {
		t.FailNow()
	}
	return written.Load()
}

func cpuTime(t *testing.T, pid int) time.Duration {
	s, err := procfs.Read(pid)
	check(t, err)
	return s.CPU
}

// Both proxies write to the same broker. The time of Barnabas includes what the broker needs to store the records; that of
// Karapace is shown with and without it.
func TestSpeedOfREST(t *testing.T) {
	b, port := startBroker(t, false), peers.HoldPort(t)
	proxy, err := installedKarapace(t).StartProxy(b.Broker, port, b.port)
	check(t, err)
	t.Cleanup(proxy.Kill)
	admin := kadm.NewClient(b.client)
	for _, format := range []string{"binary", "json", "avro"} {
		var inBroker, inKarapace, rate [2]float64 // microseconds for a record; records a second
		for i, port := range []int{b.port, port} {
			topic := fmt.Sprint(format, i)
			b.createTopic(t, topic, 4, nil)
			id, err := registryAt(t, b.port).RegisterSchema(t.Context(), topic+"-value", sr.Schema{Schema: avroOrder}, -1, -1)
			check(t, err)
			url, body := urlOf(port)+"/topics/"+topic, requestOf(t, format, id)
			warm := load(t, url, format, body, *measure/4)
			began, broker, theirs := time.Now(), cpuTime(t, b.Pid), cpuTime(t, proxy.Pid)
			count := load(t, url, format, body, *measure)
			rate[i] = float64(count) / time.Since(began).Seconds()
			inBroker[i] = float64((cpuTime(t, b.Pid) - broker).Microseconds()) / float64(count)
			inKarapace[i] = float64((cpuTime(t, proxy.Pid) - theirs).Microseconds()) / float64(count)
			ends, err := admin.ListEndOffsets(t.Context(), topic)
			check(t, err)
			count += warm
			ends.Each(func(o kadm.ListedOffset) { count -= o.Offset })
			if count != 0 {
				t.Errorf("%s lacks %d records", topic, count)
			}
			_, err = admin.DeleteTopic(t.Context(), topic)
			check(t, err)
		}
		share := inBroker[0] / (inKarapace[1] + inBroker[1])
		t.Logf("%-6s Barnabas: %6.0f records/s, %5.1f µs each. Karapace: %6.0f records/s, %5.1f µs each and %4.1f µs in the broker. Share: %.3f",
			format, rate[0], inBroker[0], rate[1], inKarapace[1], inBroker[1], share)
		if rate[0] < 20_000 || share > 0.1 {
			t.Errorf("%s: the aim is 20,000 records a second at a tenth of the CPU time", format)
		}
	}
}

func TestSpeedOfLookUps(t *testing.T) {
	const subjects = 10_000
	b := startBroker(t, false)
	c := registryAt(t, b.port)
	for i := range subjects {
		schema := sr.Schema{Schema: fmt.Sprintf(`{"doc":"%d",%s`, i, avroOrder[1:])}
		_, err := c.RegisterSchema(t.Context(), fmt.Sprint("t", i, "-value"), schema, -1, -1)
		check(t, err)
	}
	plain := plainClient(t, b.port)
	median := func(what string, ask func(id int)) time.Duration {
		times, before := make([]time.Duration, 0, subjects), cpuTime(t, b.Pid)
		for _, i := range rand.Perm(subjects) {
			began := time.Now()
			ask(i + 1)
			times = append(times, time.Since(began))
		}
		each := (cpuTime(t, b.Pid) - before) / subjects
		slices.Sort(times)
		t.Logf("%-42s median %v, 99%% %v; %v of the broker's CPU time", what, times[subjects/2], times[subjects*99/100], each)
		return times[subjects/2]
	}
	median("a request that looks nothing up:", func(int) { plain("/") })
	lookUp := median("a look-up by id:", func(id int) { plain(fmt.Sprintf("/schemas/ids/%d?subject=t%d-value", id, id-1)) })
	median("a look-up by id with the client of franz-go:", func(id int) {
		_, err := c.SchemaByID(t.Context(), id)
		check(t, err)
	})
	if lookUp > 200*time.Microsecond {
		t.Error("the aim is 0.2 ms")
	}
}

// plainClient returns a function that sends a GET request and reads the response, on one connection and in the calling
// goroutine. Go's HTTP client hands each request to one goroutine and gets the response from another, and their wake-ups would
// count as time of the broker.
func plainClient(t *testing.T, port int) func(path string) {
	conn, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", port))
	check(t, err)
	t.Cleanup(func() { conn.Close() })
	responses := bufio.NewReader(conn)
	return func(path string) {
		_, err := io.WriteString(conn, "GET "+path+" HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")
		check(t, err)
		response, err := http.ReadResponse(responses, nil)
		check(t, err)
		if body, err := io.ReadAll(response.Body); err != nil || response.StatusCode != http.StatusOK {
			t.Fatalf("%s: %s, %v", path, body, err)
		}
	}
}
