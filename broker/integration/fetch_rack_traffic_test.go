package integration

import (
	"crypto/tls"
	"fmt"
	"net"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
	"github.com/barnabas-broker/barnabas/internal/base/exposition/prom"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// countedConn counts the bytes of both directions.
type countedConn struct {
	net.Conn
	bytes int
}

func (c *countedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.bytes += n
	return n, err
}

func (c *countedConn) Write(b []byte) (int, error) {
	c.bytes += len(b)
	return c.Conn.Write(b)
}

func countBytes(w *fixture.Wire) *countedConn {
	c := &countedConn{Conn: w.Conn}
	w.Conn = c
	return c
}

// wantRackBytes checks that a kind of traffic has only the series of peerRack, or none for "".
func wantRackBytes(t *testing.T, b *brokertest.Broker, traffic, peerRack string, bytes int) {
	t.Helper()
	want := ""
	if peerRack != "" {
		want = fmt.Sprintf("{peer_rack=%q,traffic=%q} %d", peerRack, traffic, bytes)
	}
	series := regexp.MustCompile(`\{peer_rack=.*"` + traffic + `"\} [1-9]\d*`)
	testkit.Eventually(t, "the metric", func() error {
		var out prom.Samples
		inspect.Broker(b).WriteMetrics(out.Writer(), false)
		if got := strings.Join(series.FindAllString(string(out.Bytes()), -1), " "); got != want {
			return fmt.Errorf("got %s, want %s", got, want)
		}
		return nil
	})
}

func TestClientBytesAreCountedByRack(t *testing.T) {
	for _, tt := range []struct{ name, own, networks, stated, producer, consumer string }{
		{"broker without a rack", "", "127.0.0.0/8=b", "b", "", ""},
		{"unknown", "a", "", "", "unknown", "unknown"},
		{"same network", "a", "127.0.0.0/8=a", "", "", ""},
		{"other network", "a", "127.0.0.0/8=b", "", "other", "other"},
		{"stated", "a", "127.0.0.0/8=b", "a", "other", ""},
		{"long name", "a", "", strings.Repeat("a", 1000), "unknown", "other"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			b := brokertest.Start(t, "broker.rack="+tt.own, "barnabas.client.racks="+tt.networks)
			id := fixture.NewTopic(t, b, "orders")
			w := fixture.Dial(t, b)
			produced := countBytes(w)
			w.ProduceTo("orders", 3)
			wantRackBytes(t, b, "produce", tt.producer, produced.bytes)

			consumed, fetch := countBytes(w), fixture.FetchVersion(12, "orders", id)
			fetch.Rack = tt.stated
			w.Call(fetch)
			w.Call(&kmsg.ShareFetchRequest{Version: 1})
			wantRackBytes(t, b, "consume", tt.consumer, consumed.bytes)

			row := trafficapi.SumClients(inspect.Broker(b).Clients.Clients(time.Now()))[0]
			crosses := tt.producer == "other" || tt.consumer == "other"
			if (row.CrossRack > 0) != crosses || (crosses && row.Rack == "") || len(row.Rack) > 100 {
				t.Errorf("the client's row is %+v", row)
			}
		})
	}
}

func TestRackBytesIncludeTLS(t *testing.T) {
	files := fixture.NewTLSFiles(t)
	b := brokertest.Start(t, fixture.SSLOptions(files, "none", "broker.rack=a", "super.users=User:ANONYMOUS")...)
	fixture.NewTopic(t, b, "orders")
	w, config := fixture.Dial(t, b), files.Client(t, "alice")
	config.ServerName = "127.0.0.1"
	counted := countBytes(w)
	w.Conn = tls.Client(counted, config)
	w.Call(kmsg.NewPtrMetadataRequest())
	counted.bytes = 0
	w.ProduceTo("orders", 1)
	wantRackBytes(t, b, "produce", "unknown", counted.bytes)
}

// The registration of a follower gives its rack, and not its network.
func TestReplicationBytesAreCountedByRack(t *testing.T) {
	for own, peerRack := range map[string]string{"near": "", "far": "other"} {
		b, f := fixture.StartReplicated(t, "broker.rack="+own, "barnabas.client.racks=127.0.0.0/8=far", "barnabas.replica.stream.compression.enable=true")
		fixture.Dial(t, b).Call(fixture.ProduceOf("replicated", 1, fixture.OneRecord(t, "key", string(make([]byte, 1000)))))
		counted := countBytes(f.Wire)
		f.Fetch(0)
		fetched := counted.bytes
		wantRackBytes(t, b, "replication", peerRack, fetched)

		f.Wire = fixture.Dial(t, b)
		askForStream(f, streamRequest(f))
		counted = countBytes(f.Wire)
		sendMessage(f, protocol.FollowerMessage{Kind: protocol.StreamSubscribe, Subscription: 1, TopicID: f.TopicID, LastEpoch: -1, MaxBytes: 1 << 20})
		if m, err := nextMessage(f); err != nil || m.IsEnd {
			t.Fatalf("%+v, %v", m, err)
		}
		wantRackBytes(t, b, "replication", peerRack, fetched+counted.bytes)
	}
}
