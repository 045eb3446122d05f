package ledger

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

const (
	probed       = "probed"
	probePause   = 50 * time.Millisecond
	probeTimeout = 500 * time.Millisecond // for one response
	probeRespite = 3 * time.Second
	// replicaTimeout is how long a leader waits for its followers. It responds in time when one of them is frozen.
	replicaTimeout = 200 * time.Millisecond
	// A probe that was not served for slowAfter, which is longer than a failover takes, may be on an overloaded machine. Its timeouts are
	// slowFactor times as long until it gets a quick response again.
	slowAfter  = 15 * time.Second
	slowFactor = 20
)

// Probes write a record to each partition of a topic again and again, with acks=all, to see for how long none of its replicas serves it.
// A Kafka client would not show it: it goes through all its requests to a frozen broker before it turns to the new leader.
type Probes struct {
	base
	c    *cluster.Cluster
	stop context.CancelFunc
	done sync.WaitGroup

	mu      sync.Mutex
	served  [partitionCount]time.Time     // when a probe was last acknowledged
	gaps    [partitionCount]time.Duration // the longest times without that since ResetGap
	longest []time.Duration               // of each fault
}

// NewProbes returns a ledger of the times for which partitions are not served.
func NewProbes(c *cluster.Cluster) *Probes { return &Probes{c: c} }

// Start implements [Ledger].
func (l *Probes) Start() error {
	if err := l.c.CreateTopic(probed, partitionCount, nil); err != nil {
		return err
	}
	var ctx context.Context
	ctx, l.stop = context.WithCancel(l.c.Context())
	for partition := range partitionCount {
		p := &probe{partition: int32(partition), seeds: l.c.Addresses(), silent: map[string]time.Time{}}
		l.done.Go(func() { p.run(ctx, func() { l.note(partition) }) })
	}
	return nil
}

func (l *Probes) note(partition int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if before := l.served[partition]; !before.IsZero() {
		l.gaps[partition] = max(l.gaps[partition], now.Sub(before))
	}
	l.served[partition] = now
}

// ResetGap returns the longest time for which a partition was not served, and begins to measure anew.
func (l *Probes) ResetGap() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	longest := slices.Max(l.gaps[:])
	clear(l.gaps[:])
	return longest
}

// Check implements [Ledger].
func (l *Probes) Check() error {
	longest := l.ResetGap()
	l.longest = append(l.longest, longest)
	l.c.Logf("   the longest time for which a partition was not served: %v", longest.Round(time.Millisecond))
	return nil
}

// Silent implements [Ledger].
func (l *Probes) Silent(since time.Time) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	for partition, served := range l.served {
		if !served.After(since) {
			return fmt.Sprintf("%s-%d", probed, partition)
		}
	}
	return ""
}

// Finish implements [Ledger].
func (l *Probes) Finish() error {
	l.stop()
	l.done.Wait()
	return nil
}

func (l *Probes) String() string {
	if len(l.longest) == 0 {
		return "no fault was measured"
	}
	slices.Sort(l.longest)
	return fmt.Sprintf("longest time for which a partition was not served, by fault: median %v, longest %v",
		l.longest[len(l.longest)/2].Round(time.Millisecond), l.longest[len(l.longest)-1].Round(time.Millisecond))
}

// probe writes to one partition.
type probe struct {
	partition int32
	seeds     []string
	conn      *peers.Conn // to the leader; nil before it is found
	asked     int         // how often brokers were asked for the leader
	address   string      // that conn leads to
	// silent are brokers that have not responded, and until when they are left alone: what a frozen one costs here is not what it costs the cluster.
	silent map[string]time.Time
	slow   bool // see slowAfter
}

func (p *probe) run(ctx context.Context, served func()) {
	defer p.disconnect()
	for last := time.Now(); ctx.Err() == nil; {
		began := time.Now()
		if err := p.once(); err != nil {
			p.disconnect()
			p.slow = p.slow || time.Since(last) > slowAfter
		} else {
			last, p.slow = time.Now(), p.slow && time.Since(began) > replicaTimeout
			served()
		}
		time.Sleep(probePause)
	}
}

// timeout returns the timeout to use instead of the usual one.
func (p *probe) timeout(usual time.Duration) time.Duration {
	if p.slow {
		return slowFactor * usual
	}
	return usual
}

func (p *probe) disconnect() {
	if p.conn != nil {
		p.conn.Close()
		p.conn = nil
	}
}

func (p *probe) once() error {
	if p.conn == nil {
		leader, err := p.findLeader()
		if err != nil {
			return err
		}
		if p.isSilent(leader) {
			return errors.New("the leader does not respond")
		}
		if p.conn, err = p.dial(leader); err != nil {
			return err
		}
		p.address = leader
	}
	batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{}, protocol.Record{Timestamp: time.Now().UnixMilli(), Value: []byte("probe")})
	if err != nil {
		return err
	}
	r := kmsg.NewPtrProduceRequest()
	r.Version, r.Acks, r.TimeoutMillis = 7, -1, int32(p.timeout(replicaTimeout)/time.Millisecond)
	r.Topics = []kmsg.ProduceRequestTopic{{Topic: probed, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: p.partition, Records: batch}}}}
	response := kmsg.NewPtrProduceResponse()
	if err := p.call(p.address, p.conn, r, response); err != nil {
		return err
	}
	if code := protocol.ErrorCode(response.Topics[0].Partitions[0].ErrorCode); code != 0 {
		return code
	}
	return nil
}

// findLeader asks one broker after the other.
func (p *probe) findLeader() (address string, err error) {
	p.asked++
	seed := p.seeds[p.asked%len(p.seeds)]
	if p.isSilent(seed) {
		p.asked++
		seed = p.seeds[p.asked%len(p.seeds)]
	}
	conn, err := p.dial(seed)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	r := kmsg.NewPtrMetadataRequest()
	name := probed
	r.Version, r.Topics = 7, []kmsg.MetadataRequestTopic{{Topic: &name}}
	response := kmsg.NewPtrMetadataResponse()
	if err := p.call(seed, conn, r, response); err != nil {
		return "", err
	}
	for _, partition := range response.Topics[0].Partitions {
		for _, b := range response.Brokers {
			if partition.Partition == p.partition && partition.Leader == b.NodeID {
				return net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port))), nil
			}
		}
	}
	return "", errors.New("the partition has no leader")
}

func (p *probe) isSilent(address string) bool { return time.Now().Before(p.silent[address]) }

func (p *probe) dial(address string) (*peers.Conn, error) {
	conn, err := peers.DialTimeout(address, "probe", p.timeout(probeTimeout))
	if err != nil {
		p.silent[address] = time.Now().Add(probeRespite)
	}
	return conn, err
}

// call ends the connection if the response takes too long.
func (p *probe) call(address string, conn *peers.Conn, r kmsg.Request, response kmsg.Response) error {
	timer := time.AfterFunc(p.timeout(probeTimeout), func() { conn.Close() })
	err := conn.Call(r, response)
	if !timer.Stop() {
		p.silent[address] = time.Now().Add(probeRespite)
	}
	return err
}
