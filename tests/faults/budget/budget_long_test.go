//go:build long

// Package budget lets one user create groups, offsets, members and transactional ids without end, against a broker process
// with a hard memory limit. Halfway through, the broker is killed and started again.
//
//	go test -count=1 -tags peers,long -v ./tests/faults/budget -duration 1m
//
// It fails if the broker exits, if another user's consumer falls below nine tenths of its rate, if that user cannot join a new
// group and commit in it, if the first user is never rejected, or if no incident names that user.
//
// The limit is that of ulimit -d, which needs no privileges: beyond it the kernel gives the process no more memory.
//
// TestAllPoolsFull fills the other pools of the broker too.
package budget

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/procfs"
	"github.com/barnabas-broker/barnabas/tests/internal/workdir"
)

const (
	topic      = "orders"
	partitions = 100
	password   = "a-secret"
)

var (
	duration = flag.Duration("duration", 10*time.Minute, "how long the user goes on")
	limitMB  = flag.Int("memory", 400, "the broker's memory limit in MB")
	program  = flag.String("program", "", "the absolute path of another Barnabas to start than that of this tree")
)

func TestMemoryBudget(t *testing.T) {
	cache := peers.CacheFor(t)
	const logins = `org.apache.kafka.common.security.plain.PlainLoginModule required user_mallory="%s" user_alice="%[1]s";`
	broker, err := cache.StartBroker(peers.Barnabas, peers.BrokerOptions{
		Dir: workdir.New(t), Program: *program, SASLPort: peers.AnyPort,
		Wrap: []string{"sh", "-c", fmt.Sprintf(`ulimit -d %d && exec "$@"`, *limitMB*1000*1000/1024), "sh"},
		Config: map[string]string{
			"listener.name.sasl_plaintext.plain.sasl.jaas.config": fmt.Sprintf(logins, password),
			"barnabas.admin.listener":                             "",
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { broker.Close() })
	address := fmt.Sprintf("127.0.0.1:%d", broker.Options.SASLPort)
	ctx := t.Context()
	other, err := startBystander(ctx, address)
	if err != nil {
		t.Fatal(err)
	}
	alone, err := other.measureRate(ctx, 5*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("limit %d MB; the other user's consumer alone: %.0f records/s", *limitMB, alone)
	phase := func(t *testing.T) { testPhase(t, broker, other, alone, *duration/2) }
	if !t.Run("before the restart", phase) {
		return
	}
	broker.Kill()
	if err := broker.Start(); err != nil {
		t.Fatal(err)
	}
	t.Run("after the restart", phase)
}

// testPhase lets the user go on for some time, and checks what that did to the broker and to the other user.
func testPhase(t *testing.T, broker *peers.Broker, other *bystander, alone float64, d time.Duration) {
	name := path.Base(t.Name()) // makes the groups of each phase new ones
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	peakBytes := make(chan int64, 1)
	go func() { peakBytes <- watchBroker(ctx, broker.Process, int64(*limitMB)*1e6, cancel) }()
	if err := other.awaitRecords(ctx); err != nil {
		t.Fatal(err)
	}
	attack := startAttack(ctx, other.address, name)
	rate, err := other.measureRate(ctx, d)
	if err == nil {
		err = other.joinAndCommit(ctx, "alice "+name)
	}
	if ended := context.Cause(ctx); ended != nil {
		err = ended
	}
	cancel(nil)
	report, rejections := attack.wait()
	t.Logf("at most %d MB of memory; the other user's consumer: %.0f records/s\n%s", <-peakBytes/1e6, rate, report)
	logged, _ := os.ReadFile(filepath.Join(broker.Options.Dir, "broker.log"))
	switch {
	case err != nil:
		t.Fatal(err)
	case rate < alone*0.9:
		t.Error("the other user's consumer has lost its rate")
	case rejections == 0:
		t.Error("the user was never rejected")
	case !bytes.Contains(logged, []byte("User:mallory")) || !bytes.Contains(logged, []byte("used up its share")):
		t.Error("no incident names the user")
	}
}

// watchBroker returns the most anonymous memory that the process has had until ctx ends. It calls fail if the process exits,
// or has more than limitBytes.
func watchBroker(ctx context.Context, process *peers.Process, limitBytes int64, fail func(error)) (peakBytes int64) {
	for {
		if sample, err := procfs.Read(process.Pid); err == nil {
			peakBytes = max(peakBytes, sample.RSSAnon)
		}
		if peakBytes > limitBytes {
			fail(fmt.Errorf("the broker has %d MiB, and a container would kill it", peakBytes>>20))
		}
		select {
		case <-ctx.Done():
			return peakBytes
		case <-process.Done():
			fail(errors.Join(errors.New("the broker has ended"), process.Err()))
			return peakBytes
		case <-time.After(10 * time.Millisecond):
		}
	}
}
