//go:build peers

package overload

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// The topics, and the number of partitions of each.
const (
	logsTopic         = "logs"         // keeps the producer's codec
	recompressedTopic = "recompressed" // has a codec of its own
	compactedTopic    = "compacted"
	archiveTopic      = "archive" // is written once, and then read, converted and searched
	tieredTopic       = "tiered"  // is tiered in some seeds, after it was written
	mixPartitions     = 12
)

// work is what a number of clients do at the same moment, each on a connection of its own.
type work struct {
	name    string
	clients int
	run     func(c *application, index int) error
}

// randomWork returns one kind of work. Its size follows the memory limit.
func (r *run) randomWork() work {
	clients := r.scaled(30 + r.random.IntN(70))
	switch r.random.IntN(10) {
	case 0, 1, 2:
		return r.produce(logsTopic, clients, r.randomCodec(), pick(r, 16<<10, 200<<10, 1<<20, 5<<20, 5<<20), 400<<20)
	case 3, 4:
		return r.produce(recompressedTopic, clients, r.randomCodec(), pick(r, 200<<10, 1<<20, 5<<20), r.target.plainBytes)
	case 5:
		return r.produce(compactedTopic, clients, r.randomCodec(), pick(r, 200<<10, 1<<20), 40<<20)
	case 6:
		return r.fetch(pick(r, archiveTopic, tieredTopic, logsTopic), clients, 11)
	case 7:
		return r.fetch(archiveTopic, clients/2, 3) // the broker converts these records
	case 8:
		return r.search(clients)
	}
	return r.shortLivedProducers(clients / 10)
}

func (r *run) randomCodec() protocol.Codec {
	return pick(r, protocol.CodecNone, protocol.CodecGzip, protocol.CodecSnappy, protocol.CodecLZ4, protocol.CodecZstd, protocol.CodecZstd)
}

// produce has each client write one batch. The clients are fewer if their records would exceed plainBytes before compression.
func (r *run) produce(topic string, clients int, codec protocol.Codec, size, plainBytes int) work {
	if codec == protocol.CodecNone {
		plainBytes = min(plainBytes, 40<<20) // all of it goes to the disk
	}
	batch := r.batchOf(protocol.BatchOptions{Codec: codec}, size)
	return work{name: fmt.Sprintf("write %d KiB with codec %d to %s", size>>10, codec, topic), clients: max(1, min(clients, r.scaled(plainBytes)/size)),
		run: func(c *application, i int) error { return c.call(produceToPartition(topic, batch, i%mixPartitions)) }}
}

// batchOf returns a batch of log lines, which compress to about a fifth.
func (r *run) batchOf(options protocol.BatchOptions, size int) []byte {
	var builder protocol.BatchBuilder
	builder.Reset(nil, options)
	for i := 0; builder.Size() < size; i++ {
		var value []byte
		for range 6 {
			value = fmt.Appendf(value, `{"level":"INFO","service":"checkout","trace":"%016x","path":"/api/v2/items/%d","status":200,"message":"request completed"}`,
				r.random.Uint64(), r.random.IntN(99999))
		}
		r.must(builder.Append(r.began.UnixMilli()+int64(i), fmt.Append(nil, r.random.IntN(5000)), value))
	}
	batch, err := builder.Finish()
	r.must(err)
	return batch
}

// shortLivedProducers leaves the history of producers that have written once, days ago.
func (r *run) shortLivedProducers(clients int) work {
	const each = 300
	firstID := 1<<40 + r.random.Int64N(1<<40)
	return work{name: "write as short-lived producers", clients: clients, run: func(c *application, i int) error {
		for n := range each {
			options := protocol.BatchOptions{Producer: &protocol.Producer{ID: firstID + int64(i*each+n)}}
			batch, err := protocol.AppendBatch(nil, options, protocol.Record{Timestamp: r.began.Add(-72 * time.Hour).UnixMilli()})
			if err == nil {
				err = c.call(produceToPartition(logsTopic, batch, i%mixPartitions))
			}
			if err != nil {
				return err
			}
		}
		return nil
	}}
}

// fetch has each client read the start of a partition.
func (r *run) fetch(topic string, clients int, version int16) work {
	return work{name: fmt.Sprintf("read %s with v%d", topic, version), clients: clients, run: func(c *application, i int) error {
		asked := kmsg.FetchRequestTopicPartition{Partition: int32(i % mixPartitions), CurrentLeaderEpoch: -1, PartitionMaxBytes: 1 << 20}
		return c.call(&kmsg.FetchRequest{Version: version, ReplicaID: -1, MaxWaitMillis: 500, MinBytes: 1, MaxBytes: 50 << 20, SessionEpoch: -1,
			Topics: []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{asked}}}})
	}}
}

// search has each client look for a timestamp in the middle of a batch. Without TLS the console needs no login, and some
// clients search for a text there.
func (r *run) search(clients int) work {
	return work{name: "search", clients: clients, run: func(c *application, i int) error {
		if i < 4 && r.tls == nil {
			return c.get(fmt.Sprintf("/topics/%s/records?partition=%d&find=absent", archiveTopic, i))
		}
		topic := [...]string{archiveTopic, archiveTopic, tieredTopic}[i%3]
		asked := kmsg.ListOffsetsRequestTopicPartition{Partition: int32(i % mixPartitions), Timestamp: r.began.UnixMilli() + 1000}
		return c.call(&kmsg.ListOffsetsRequest{Version: 1, ReplicaID: -1,
			Topics: []kmsg.ListOffsetsRequestTopic{{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{asked}}}})
	}}
}

// application is an application with one connection. It retries as Kafka's clients do, and looks for the leader by trying each broker.
type application struct {
	*run
	broker int
	conn   net.Conn // nil until the next try
	stop   func() bool
}

func (c *application) connect() error {
	if c.conn != nil {
		return nil
	}
	node := c.cluster.Nodes()[c.broker]
	var dialer interface {
		DialContext(ctx context.Context, network, address string) (net.Conn, error)
	} = new(net.Dialer)
	address := node.Address(node.Port)
	if c.tls != nil {
		dialer, address = &tls.Dialer{Config: c.tls}, node.SpareAddress(0)
	}
	conn, err := dialer.DialContext(c.ctx, "tcp", address)
	if err != nil {
		return err
	}
	c.conn, c.stop = conn, context.AfterFunc(c.ctx, func() { conn.Close() })
	return nil
}

func (c *application) disconnect() {
	if c.conn != nil {
		c.stop()
		c.conn.Close()
		c.conn = nil
	}
}

func (c *application) retry(what string, try func() error) error {
	return testkit.Poll(c.ctx, what, func() error {
		err := try()
		if code, ok := errors.AsType[*kerr.Error](err); ok && !code.Retriable {
			return testkit.Permanent(err)
		}
		if err != nil {
			c.disconnect()
			c.broker = (c.broker + 1) % c.cluster.Brokers
		}
		return err
	}, testkit.Within(cluster.WaitTimeout), testkit.Every(100*time.Millisecond))
}

// call sends a request for one partition until it succeeds.
func (c *application) call(req kmsg.Request) error {
	frame := new(peers.Conn).AppendFrame(nil, req)
	return c.retry(kmsg.NameForKey(req.Key()), func() error {
		if err := c.connect(); err != nil {
			return err
		}
		c.conn.SetDeadline(time.Now().Add(cluster.WaitTimeout))
		if _, err := c.conn.Write(frame); err != nil {
			return err
		}
		var head [8]byte // the size and the correlation id
		if _, err := io.ReadFull(c.conn, head[:]); err != nil {
			return err
		}
		body, resp := make([]byte, binary.BigEndian.Uint32(head[:])-4), req.ResponseKind()
		if _, err := io.ReadFull(c.conn, body); err != nil {
			return err
		}
		if err := resp.ReadFrom(body); err != nil {
			return testkit.Permanent(err)
		}
		switch resp := resp.(type) {
		case *kmsg.ProduceResponse:
			return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
		case *kmsg.FetchResponse:
			return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
		}
		return kerr.ErrorForCode(resp.(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].ErrorCode)
	})
}

// get loads a page of the console.
func (c *application) get(path string) error {
	return c.retry(path, func() error {
		req, err := http.NewRequestWithContext(c.ctx, http.MethodGet, "http://"+c.cluster.Nodes()[c.broker].SpareAddress(0)+path, nil)
		if err != nil {
			return testkit.Permanent(err)
		}
		req.Close = true
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.StatusCode == http.StatusOK {
			return err
		}
		return errors.New(resp.Status)
	})
}
