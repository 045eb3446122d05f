//go:build peers

package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

type fault struct {
	name  string
	cause func(*harness) error
}

var faults = []fault{
	{"kill at the source", func(h *harness) error { return h.kill(h.source, h.anyOf(h.source)) }},
	{"kill at the target", func(h *harness) error { return h.kill(h.target, h.anyOf(h.target)) }},
	{"kill of the whole target", (*harness).killTarget},
	{"cut link", (*harness).cutLink},
	{"unclean election at the source", (*harness).electUncleanly},
	{"failover, and failback", (*harness).failOver},
	{"promotion, and failback", (*harness).promote},
	{"rehearsal, and its undoing", (*harness).rehearse},
}

func (h *harness) anyOf(s *site) *cluster.Node { return s.Nodes()[h.random.Intn(3)] }

// end kills nodes. With cutsPower, they also lose what they have not synced.
func (h *harness) end(nodes ...*cluster.Node) (err error) {
	for _, n := range nodes {
		if !h.cutsPower {
			n.Kill()
			continue
		}
		err = errors.Join(err, n.CutPower())
	}
	for _, n := range nodes {
		if h.cutsPower {
			err = errors.Join(err, n.RepairDisks())
		}
	}
	return err
}

func (h *harness) kill(s *site, nodes ...*cluster.Node) error {
	if err := h.end(nodes...); err != nil {
		return err
	}
	h.pause()
	defer h.pause()
	return s.StartNodes(nodes...)
}

func (h *harness) killTarget() error {
	controller, err := h.target.Controller()
	if err != nil {
		return err
	}
	return h.kill(h.target, append([]*cluster.Node{controller}, h.target.Nodes()...)...)
}

// duringRestart runs a command twice, as interruptAndRepeat does, while a broker of the target ends and starts again.
func (h *harness) duringRestart(args ...string) error {
	victim := h.anyOf(h.target)
	restarted := make(chan error, 1)
	time.AfterFunc(time.Duration(h.random.Intn(300))*time.Millisecond, func() {
		endErr := h.end(victim)
		startErr := victim.Start()
		restarted <- cmp.Or(endErr, startErr)
	})
	commandErr := h.interruptAndRepeat(args...)
	restartErr := <-restarted
	return cmp.Or(commandErr, restartErr)
}

// rehearse fails over while the source goes on, writes to the target, and takes all that back.
func (h *harness) rehearse() error {
	if err := h.duringRestart("failover", "-x"); err != nil {
		return err
	}
	if err := h.target.WaitForReplicas(); err != nil {
		return err
	}
	if h.random.Intn(4) > 0 {
		rehearsal := &load{round: -1 - h.round, withoutTransactions: true}
		rehearsal.start(h.target)
		h.pause()
		rehearsal.stop()
		h.rehearsed = rehearsal.acknowledged
	}
	if err := h.duringRestart("undo", "--save-to", h.saved, "-x"); err != nil {
		return err
	}
	h.pause()
	return nil
}

// cutLink lets the source fall silent, and then resets all connections of the target.
func (h *harness) cutLink() (err error) {
	for _, n := range h.source.Nodes() {
		stopErr := n.Signal(syscall.SIGSTOP)
		err = cmp.Or(err, stopErr)
	}
	h.pause()
	for _, n := range h.target.Nodes() {
		cutErr := n.CutConnections()
		err = cmp.Or(err, cutErr)
	}
	h.pause()
	for _, n := range h.source.Nodes() {
		continueErr := n.Signal(syscall.SIGCONT)
		err = cmp.Or(err, continueErr)
	}
	h.pause()
	return err
}

func (h *harness) electUncleanly() error {
	h.mayDiverge = true
	s, behind := h.source, h.anyOf(h.source)
	others := slices.DeleteFunc(slices.Clone(s.Nodes()), func(n *cluster.Node) bool { return n == behind })
	// The election may lose a marker, whose transaction would then hang at the source.
	h.load.stop()
	if err := s.WaitForTransactions(); err != nil {
		return err
	}
	h.load.withoutTransactions = true
	h.load.start(s)
	if err := s.StopNodes(behind); err != nil {
		return err
	}
	h.pause()
	for _, n := range others {
		n.Kill()
	}
	if err := behind.Start(); err != nil {
		return err
	}
	err := s.WaitFor("unclean elections", func(ctx context.Context) error {
		topics, err := s.Admin.ListTopics(ctx, topic)
		for p := range int32(partitions) {
			if topics[topic].Partitions[p].Leader != behind.ID {
				_, err = s.Admin.ElectLeaders(ctx, kadm.ElectLiveReplica, topics.TopicsSet())
				return errors.Join(errors.New("another broker leads"), err)
			}
		}
		return err
	})
	defer h.pause()
	startErr := s.StartNodes(others...)
	return cmp.Or(err, startErr)
}

func (h *harness) failOver() error {
	if h.random.Intn(2) == 0 { // the source gets a longer tail
		if _, err := h.mirror("pause"); err != nil {
			return err
		}
		h.pause()
	}
	for _, n := range h.source.Nodes() {
		n.Kill()
	}
	h.load.stop()
	failoverErr := h.duringRestart("failover", "-x")
	startErr := h.source.StartNodes(h.source.Nodes()...)
	if err := cmp.Or(failoverErr, startErr); err != nil {
		return err
	}
	return h.reverse()
}

func (h *harness) promote() error {
	h.load.stop()
	h.load.mustStay = map[string]bool{}
	for _, value := range h.load.acknowledged {
		h.load.mustStay[string(value)] = true
	}
	if err := h.interruptAndRepeat("promote", "--still", "50ms", "-x"); err != nil {
		return err
	}
	if h.cutsPower { // the promoted records must be on the disks
		if err := h.killTarget(); err != nil {
			return err
		}
	}
	return h.reverse()
}

func (h *harness) reverse() error {
	transactionsErr := h.target.WaitForTransactions()
	sourceErr := h.source.WaitForReplicas()
	targetErr := h.target.WaitForReplicas()
	if err := cmp.Or(transactionsErr, sourceErr, targetErr); err != nil {
		return err
	}
	h.source, h.target = h.target, h.source
	h.load.start(h.source)
	h.pause()
	defer h.pause()
	return h.create("--reverse", "--save-to", h.saved)
}

// load is an idempotent and a transactional producer. Each value occurs once.
type load struct {
	round               int
	withoutTransactions bool
	stop                func()
	mustStay            map[string]bool // values that may not even be given up

	sent         atomic.Int64
	mu           sync.Mutex
	acknowledged [][]byte
}

func (l *load) start(s *site) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { l.produce(ctx, s) })
	if !l.withoutTransactions {
		running.Go(func() { l.produce(ctx, s, kgo.TransactionalID("load"), kgo.TransactionTimeout(3*time.Second)) })
	}
	l.stop = func() {
		cancel()
		running.Wait()
	}
}

func (l *load) produce(ctx context.Context, s *site, transactional ...kgo.Opt) {
	for ctx.Err() == nil {
		client, err := kgo.NewClient(append(s.ClientOptions("load", kgo.ProducerBatchCompression(kgo.NoCompression())), transactional...)...)
		if err != nil {
			s.Fail(err)
			return
		}
		closeClient := sync.OnceFunc(client.Close)
		context.AfterFunc(ctx, closeClient)
		for i := 0; err == nil && ctx.Err() == nil; i++ {
			if len(transactional) > 0 && i%5 == 0 {
				endErr := client.EndTransaction(ctx, i%15 != 0)
				beginErr := client.BeginTransaction()
				err = cmp.Or(endErr, beginErr)
			}
			r := &kgo.Record{Topic: topic, Partition: int32(i % partitions), Value: fmt.Appendf(nil, "<%d.%d>", l.round, l.sent.Add(1))}
			produceErr := client.ProduceSync(ctx, r).FirstErr()
			if err = cmp.Or(err, produceErr); err == nil {
				l.mu.Lock()
				l.acknowledged = append(l.acknowledged, r.Value)
				l.mu.Unlock()
			}
			time.Sleep(25 * time.Millisecond)
		}
		closeClient()
	}
}
