package produce

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"net/netip"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/base/schemaid"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// idleHandler hands out the server's end of a connection on which nothing is sent.
type idleHandler struct {
	network.Handler
	network.ConnHandler
	conns  chan *network.Conn
	client *request.Client
}

func (h idleHandler) Connect(c *network.Conn) network.ConnHandler              { h.conns <- c; return h }
func (idleHandler) ConnectionDelay(netip.Addr) time.Duration                   { return 0 }
func (idleHandler) Authenticated(*network.Conn, *network.Authentication) error { return nil }
func (idleHandler) Flush()                                                     {}
func (idleHandler) Close()                                                     {}

func idleConn(t *testing.T) *network.Conn {
	h := idleHandler{conns: make(chan *network.Conn, 1), client: new(request.Client)}
	s := network.New(network.Options{Handler: h, Settings: network.Settings{MaxConnections: math.MaxInt32, MaxConnectionsPerIP: math.MaxInt32,
		MaxConnectionCreationRate: math.MaxInt32, ConnectionsMaxIdle: -1}})
	conn, err := s.Attach(network.Represented{Address: netip.IPv6Loopback()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		conn.Close()
		s.Close()
		s.Wait()
	})
	return <-h.conns
}

// A producer retries a batch whose schemas cannot be read at the moment.
func TestBatchThatWaitsForSchemasIsRetriable(t *testing.T) {
	logs, err := log.OpenManager(t.Context(),
		log.ManagerOptions{Dirs: []string{t.TempDir()}, NodeID: 1, NoBackground: true, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer logs.Close(t.Context())
	replicas := replication.NewManager(replication.Options{BrokerID: 1, Logs: logs, NoBackground: true})
	defer replicas.Close()
	lead := replication.Command{TopicPartition: protocol.TopicPartition{Topic: "t"},
		Action: replication.BecomeLeader, Leader: 1, Replicas: []int32{1}, ISR: []int32{1}, IsNew: true}
	settings := func(string) replication.TopicSettings {
		return replication.TopicSettings{Log: log.DefaultConfig(), MinInSyncReplicas: 1}
	}
	if err := errors.Join(replicas.Apply([]replication.Command{lead}, settings)...); err != nil {
		t.Fatal(err)
	}
	var registryErr error
	h := New(&request.Context{Replicas: replicas}, Options{
		RemoveKnownSchemas: func(_ context.Context, _ string, ids map[schemaid.Name]bool) error { clear(ids); return registryErr },
	})
	image, topic, conn := metadata.EmptyImage(), &metadata.Topic{Name: "t"}, idleConn(t)
	c := &Connection{h: h, target: cachedPartition{version: image.Version(), topic: topic, checks: schemaChecks{values: true}, partition: replicas.Get("t", 0)}}
	for i, step := range []struct {
		sequence       int32
		registry, want error
	}{
		{0, context.DeadlineExceeded, protocol.ErrNotEnoughReplicas},
		{0, nil, nil},
		{1, nil, nil},
	} {
		batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{LeaderEpoch: -1, Producer: &protocol.Producer{ID: 7, BaseSequence: step.sequence}},
			protocol.Record{Value: []byte{0, 0, 0, 0, 1}, Timestamp: time.Now().UnixMilli()})
		if err != nil {
			t.Fatal(err)
		}
		registryErr = step.registry
		p := &produce{h: h, c: c, r: &network.Request{Received: time.Now(), Conn: conn, Session: new(network.Session), Version: 9}}
		out, counts := new(protocol.ProduceResponsePartition), new(appendCounts)
		partition, opts, err := p.admit(&checkedRequest{image: image}, &checkedTopic{topic: topic, name: topic.Name},
			&protocol.ProducePartition{Records: batch}, out, counts)
		if err == nil {
			err = p.append(partition, batch, opts, out, counts)
		}
		if !errors.Is(err, step.want) {
			t.Errorf("request %d, with sequence %d: %v, want %v", i, step.sequence, err, step.want)
		}
	}
}

// The partitions of a request are appended in the order in which they were verified. No lookup may read the entries of
// earlier partitions again: each entry that has been passed is made to match, with an error.
func TestVerificationsAreReadOnce(t *testing.T) {
	asked, p := make([]protocol.ProducePartition, 100), &produce{}
	for i := 0; i < len(asked); i += 2 { // the others have no producer id
		p.verified = append(p.verified, verifiedPartition{asked: &asked[i], place: i})
	}
	p.resp.AddTopic("t", protocol.UUID{})
	readAgain, count := errors.New("read again"), 0
	for i := range asked {
		p.resp.AddPartition(0)
		for passed := range i / 2 {
			p.verified[passed].asked, p.verified[passed].err = &asked[i], readAgain
		}
		switch _, err := p.verificationOf(&asked[i]); {
		case err == readAgain:
			count++
		case (err == nil) != (i%2 == 0):
			t.Errorf("partition %d: %v", i, err)
		}
	}
	if count > 0 {
		t.Errorf("%d of %d lookups began at entries that were passed", count, len(asked))
	}
}
