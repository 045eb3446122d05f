//go:build peers

package gray

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
	"github.com/barnabas-broker/barnabas/tests/internal/writer"
)

const acksOneTopic = "clicks"

// acksOneProducer is a real client that writes with acks=1. Its topic has a partition for each order of the last three brokers.
type acksOneProducer struct {
	*scene
	assignment [][]*cluster.Node
	stop       func()

	mu           sync.Mutex
	acknowledged map[string]bool
}

// startAcksOne starts to write 50 records a second to each partition.
func (s *scene) startAcksOne() *acksOneProducer {
	n := s.c.Nodes()[s.c.Brokers-3:]
	p := &acksOneProducer{scene: s, acknowledged: map[string]bool{}}
	for i := range n {
		second, third := n[(i+1)%3], n[(i+2)%3]
		p.assignment = append(p.assignment, []*cluster.Node{n[i], second, third}, []*cluster.Node{n[i], third, second})
	}
	// Apache Kafka 3.9.2 loses records of acks=1 when it returns a leadership to the preferred replica, so it is no successor here.
	p.assignment = slices.DeleteFunc(p.assignment, func(replicas []*cluster.Node) bool { return replicas[1].Kind.IsApache() })
	s.must(n[0].CreateTopic(acksOneTopic, p.assignment...))
	client, err := kgo.NewClient(kgo.SeedBrokers(s.c.Addresses()...), kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite(),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0),
		kgo.MetadataMinAge(250*time.Millisecond))
	s.must(err)
	ctx, cancel := context.WithCancel(s.Context())
	var running sync.WaitGroup
	running.Go(func() {
		defer client.Close()
		for number := 0; pace.Sleep(ctx, 20*time.Millisecond) == nil; number++ {
			for i := range p.assignment {
				client.Produce(ctx, &kgo.Record{Topic: acksOneTopic, Partition: int32(i), Value: fmt.Appendf(nil, "<%d-%d>", i, number)}, p.note)
			}
		}
	})
	p.stop = func() {
		cancel()
		running.Wait()
	}
	testkit.Eventually(s, "writes with acks=1", func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return len(p.acknowledged) > 300
	})
	return p
}

func (p *acksOneProducer) note(r *kgo.Record, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil {
		p.acknowledged[string(r.Value)] = true
	}
}

// verify ends the writes, and checks that the topic has all acknowledged records. With maySave, a saved copy counts too.
func (p *acksOneProducer) verify(maySave bool) {
	p.Helper()
	p.stop()
	p.mu.Lock()
	defer p.mu.Unlock()
	total, missing := len(p.acknowledged), p.acknowledged
	testkit.Eventually(p, "all records that were acknowledged with acks=1", func() error {
		for i, replicas := range p.assignment {
			values, err := writer.Read(replicas[0], acksOneTopic, int32(i))
			if err != nil {
				return err
			}
			for _, value := range values {
				delete(missing, value)
			}
		}
		saved := p.readSaved()
		for value := range missing {
			if !maySave || !bytes.Contains(saved, []byte(value)) {
				return fmt.Errorf("%d of %d are gone, such as %s", len(missing), total, value)
			}
		}
		return nil
	}, testkit.Within(2*session), testkit.Every(time.Second))
	p.Logf("%d records were acknowledged with acks=1, and %d of them are only in saved copies", total, len(missing))
}

// readSaved returns the batches that the brokers have saved before a truncation.
func (p *acksOneProducer) readSaved() (batches []byte) {
	for _, n := range p.c.Nodes() {
		for _, dir := range n.Partitions(acksOneTopic + "-*.saved*-stray") {
			files, _ := filepath.Glob(filepath.Join(dir, "*.log"))
			for _, file := range files {
				content, err := os.ReadFile(file)
				p.must(err)
				batches = append(batches, content...)
			}
		}
	}
	return batches
}
