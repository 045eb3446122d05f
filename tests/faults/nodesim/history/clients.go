//go:build nodesim

package history

import (
	"context"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/protocol"
)

// sessionTimeout is that of members and transactions. The defaults of 40 to 60 s would use up resumeTime after one dead member.
const sessionTimeout = 15 * time.Second

// startClient runs main in a new process on a host of its own.
func (w *world) startClient(name string, main func(*process)) *process {
	w.lastHost++
	p := w.newProcess(name, hostAddress(0, 2+w.lastHost%250))
	p.start(func() { main(p) })
	return p
}

// clientOptions are those of a client of the site. Its retries, backoffs and the age of its metadata are franz-go's defaults.
func (s *site) clientOptions(p *process, more ...kgo.Opt) []kgo.Opt {
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		return p.DialContext(ctx, network, address)
	}
	return append([]kgo.Opt{kgo.ClientID(p.name), kgo.SeedBrokers(s.addresses(s.world.clientPort())...), kgo.Dialer(dial), kgo.WithLogger(clientLog{p}),
		kgo.ProducerBatchCompression(oneOf(kgo.NoCompression(), kgo.SnappyCompression())), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.TransactionTimeout(sessionTimeout),
		kgo.AlwaysRetryEOF(), // it would take a kill during its first request for a missing login
	}, more...)
}

func (s *site) newClient(p *process, more ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(s.clientOptions(p, more...)...)
	s.world.must(err)
	return c
}

// poll returns the next records. It prints errors and goes on, as most applications do.
func (p *process) poll(c interface {
	PollFetches(context.Context) kgo.Fetches
}) []*kgo.Record {
	fetches := c.PollFetches(context.Background())
	if errs := fetches.Errors(); len(errs) > 0 {
		p.world.note("%s polls: %v", p.name, errs)
		time.Sleep(time.Second)
	}
	return fetches.Records()
}

// think is the pause between two steps of a client.
func think() { time.Sleep(rand.N(time.Second)) }

// application is a client that faults may kill or pause. It starts again when it ends.
type application struct {
	process *process
	main    func(*process)
	isTaken bool
}

func (w *world) startApplication(name string, main func(*process)) {
	a := &application{main: func(p *process) {
		for {
			main(p)
			think()
		}
	}}
	a.process = w.startClient(name, a.main)
	w.applications = append(w.applications, a)
}

func (a *application) disturb(d time.Duration) {
	if a.isTaken {
		return
	}
	a.isTaken = true
	defer func() { a.isTaken = false }()
	p, w := a.process, a.process.world
	if oneIn(2) {
		w.note("FAULT pause %s for %v", p.name, d)
		p.pause(d)
		return
	}
	w.note("FAULT kill %s for %v", p.name, d)
	p.kill()
	time.Sleep(d)
	a.process = w.startClient(p.name, a.main)
}

// probe sends raw requests to one broker, whatever the metadata says. It never retries.
type probe struct {
	process *process
	broker  *machine
	port    uint16
	conn    net.Conn
}

var probeHost = hostAddress(0, 254)

func (m *machine) newProbe() *probe {
	return &probe{process: m.site.world.newProcess("probe", probeHost), broker: m, port: m.site.world.clientPort()}
}

// goToLeader turns to the broker that leads a partition by the newest metadata. It reports false if none does.
func (p *probe) goToLeader(topic string, partition int32) bool {
	s := p.broker.site
	state := s.image().Partition(protocol.TopicPartition{Topic: topic, Partition: partition})
	if state == nil || state.Leader < 0 {
		return false
	}
	if leader := s.machine(state.Leader); leader != p.broker {
		p.close()
		p.broker = leader
	}
	return true
}

// call sends a request in the version that it has. It returns nil if there is no response within three seconds.
func (p *probe) call(req kmsg.Request) kmsg.Response {
	responses := p.callAll(req)
	if len(responses) == 0 {
		return nil
	}
	return responses[0]
}

// send sends requests in one write, and sets the deadline for their responses. It reports false if there is no connection.
func (p *probe) send(requests ...kmsg.Request) bool {
	const timeout = 3 * time.Second
	if p.conn == nil {
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		conn, err := p.process.DialContext(ctx, "tcp", p.broker.address(p.port))
		if err != nil {
			return false
		}
		p.conn = conn
	}
	var frames []byte
	for _, req := range requests {
		frames = append(frames, kmsg.NewRequestFormatter(kmsg.FormatterClientID("probe")).AppendRequest(nil, req, 1)...)
	}
	p.conn.SetDeadline(time.Now().Add(timeout))
	if _, err := p.conn.Write(frames); err != nil {
		p.close()
		return false
	}
	return true
}

// callAll sends requests in one write, and returns the responses that arrive within three seconds.
func (p *probe) callAll(requests ...kmsg.Request) (responses []kmsg.Response) {
	if !p.send(requests...) {
		return nil
	}
	for _, req := range requests {
		frame, err := readFrame(p.conn)
		if err != nil {
			p.close()
			break
		}
		resp := req.ResponseKind()
		header := protocol.AppendResponseHeader(nil, req.Key(), req.GetVersion(), 1)
		p.process.world.must(resp.ReadFrom(frame[len(header):]))
		responses = append(responses, resp)
	}
	return responses
}

func (p *probe) close() {
	if p.conn != nil {
		p.conn.Close()
		p.conn = nil
	}
}

func readFrame(r io.Reader) ([]byte, error) {
	var size uint32
	if err := binary.Read(r, binary.BigEndian, &size); err != nil {
		return nil, err
	}
	frame := make([]byte, size)
	_, err := io.ReadFull(r, frame)
	return frame, err
}

// produceRequest returns a request with a batch for each write. The writes must be for different partitions.
func (t *topic) produceRequest(acks int16, writes ...*write) *kmsg.ProduceRequest {
	asked := kmsg.ProduceRequestTopic{Topic: t.name}
	for _, each := range writes {
		batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{}, protocol.Record{Timestamp: time.Now().UnixMilli(), Value: each.value})
		t.world.must(err)
		asked.Partitions = append(asked.Partitions, kmsg.ProduceRequestTopicPartition{Partition: each.partition, Records: batch})
	}
	return &kmsg.ProduceRequest{Version: 7, Acks: acks, TimeoutMillis: 2000, Topics: []kmsg.ProduceRequestTopic{asked}}
}

// produce writes a record to each partition, and returns the writes that were acknowledged, by their positions.
func (p *probe) produce(t *topic, acks int16) map[position]*write {
	var writes []*write
	for partition := range t.world.Partitions {
		writes = append(writes, t.newWrite(partition))
	}
	resp, ok := p.call(t.produceRequest(acks, writes...)).(*kmsg.ProduceResponse)
	if !ok {
		return nil
	}
	acknowledged := map[position]*write{}
	for _, result := range resp.Topics[0].Partitions {
		if result.ErrorCode == 0 {
			writes[result.Partition].isAcknowledged = true
			acknowledged[position{result.Partition, result.BaseOffset}] = writes[result.Partition]
		}
	}
	return acknowledged
}
