//go:build long

package interop

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// proxy leads connections to a broker, which may become another one.
type proxy struct {
	net.Listener
	mu     sync.Mutex
	target string
	open   map[net.Conn]bool
}

func newProxy() (*proxy, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	p := &proxy{Listener: l, open: map[net.Conn]bool{}}
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go p.serve(c)
		}
	}()
	return p, nil
}

func (p *proxy) serve(c net.Conn) {
	p.mu.Lock()
	target := p.target
	p.open[c] = true
	p.mu.Unlock()
	defer func() {
		c.Close()
		p.mu.Lock()
		delete(p.open, c)
		p.mu.Unlock()
	}()
	b, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer b.Close()
	go func() {
		io.Copy(b, c)
		b.Close()
	}()
	io.Copy(c, b)
}

// lead sends new connections to another broker and ends those that are there.
func (p *proxy) lead(target string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.target = target
	for c := range p.open {
		c.Close()
	}
}

// switchCluster puts another cluster behind the address of a producer, once with each broker.
func (s *comparison) switchCluster() error {
	for _, kind := range both {
		if err := s.switchClusterOf(kind); err != nil {
			return fmt.Errorf("%s: %w", kind, err)
		}
	}
	return nil
}

func (s *comparison) switchClusterOf(kind peers.Kind) error {
	p, err := newProxy()
	if err != nil {
		return err
	}
	defer p.Close()
	var brokers []*peers.Broker
	for i, cluster := range []string{"Zmlyc3RDbHVzdGVyAAAAAA", "c2Vjb25kQ2x1c3RlcgAAAA"} {
		b, err := s.start(kind, fmt.Sprintf("switch-%s-%d", kind, i), peers.BrokerOptions{ClusterID: cluster,
			Config: map[string]string{"advertised.listeners": "PLAINTEXT://" + p.Addr().String()}})
		if err != nil {
			return err
		}
		defer b.Close()
		brokers = append(brokers, b)
		p.lead(b.Addr)
		if err := createTopic(p.Addr().String()); err != nil {
			return err
		}
	}
	p.lead(brokers[0].Addr)
	c, err := s.java("switch-client-"+string(kind), "info", "produce", p.Addr().String())
	if err != nil {
		return err
	}
	acknowledged, failed := map[string]bool{}, 0
	// read takes down what the producer reports until so many more are acknowledged.
	read := func(count int) {
		for count += len(acknowledged); len(acknowledged) < count && c.out.Scan(); {
			if value, ok := strings.CutPrefix(c.out.Text(), "acknowledged "); ok {
				acknowledged[value] = true
			} else if strings.HasPrefix(c.out.Text(), "failed ") {
				s.t.Log(c.out.Text())
				failed++
			}
		}
	}
	read(200)
	start := time.Now()
	p.lead(brokers[1].Addr)
	read(200)
	took := time.Since(start)
	c.in.Close()
	read(1 << 30)
	if err := c.Wait(); err != nil {
		return fmt.Errorf("the producer: %w, see %s", err, c.logPath)
	}
	stored := map[string]bool{}
	var counts []int
	for _, b := range brokers {
		p.lead(b.Addr)
		values, err := readTopic(p.Addr().String())
		if err != nil {
			return err
		}
		counts = append(counts, len(values))
		for _, v := range values {
			stored[v] = true
		}
	}
	missing := 0
	for v := range acknowledged {
		if !stored[v] {
			missing++
		}
	}
	log, err := os.ReadFile(c.logPath)
	if err != nil {
		return err
	}
	again := strings.Contains(string(log), "Rebootstrap requested by server")
	s.check(failed == 0 && missing == 0 && counts[0] > 0 && counts[1] > 0 && again,
		"%s: %d records acknowledged, %d failed, %d not stored; %d in the first cluster, %d in the second; the producer started over: %v; 200 more records took %v",
		kind, len(acknowledged), failed, missing, counts[0], counts[1], again, took.Round(time.Millisecond))
	return nil
}

func createTopic(address string) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(address))
	if err != nil {
		return err
	}
	defer client.Close()
	_, err = kadm.NewClient(client).CreateTopic(context.Background(), 1, 1, nil, "t")
	return err
}

// readTopic returns the values of all records.
func readTopic(address string) (values []string, err error) {
	client, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.ConsumeTopics("t"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		return nil, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	ends, err := kadm.NewClient(client).ListEndOffsets(ctx, "t")
	if err != nil {
		return nil, err
	}
	end, _ := ends.Lookup("t", 0)
	for next := int64(0); next < end.Offset; {
		fetches := client.PollFetches(ctx)
		if err := ctx.Err(); err != nil {
			return nil, fmt.Errorf("read %d of %d records: %w", next, end.Offset, err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			values = append(values, string(r.Value))
			next = r.Offset + 1
		})
	}
	return values, nil
}
