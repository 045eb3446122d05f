// Command budget lets one user create groups, offsets, members and transactional ids without end, against a broker process
// with a hard memory limit. Halfway through, the broker is killed and started again.
//
//	go run ./tests/faults/budget            ten minutes with 400 MB
//	go run ./tests/faults/budget -d 1m
//
// It fails if the broker exits, if another user's consumer falls below nine tenths of its rate, if that user cannot join a new
// group and commit in it, if the first user is never rejected, or if no incident names that user.
//
// The limit is that of ulimit -d, which needs no privileges: beyond it the kernel gives the process no more memory.
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/procfs"
)

const (
	topic      = "orders"
	partitions = 100
	password   = "a-secret"
)

func main() {
	duration := flag.Duration("d", 10*time.Minute, "how long the user goes on")
	limitMB := flag.Int("memory", 400, "the broker's memory limit in MB")
	program := flag.String("program", "", "another Barnabas to start than that of this tree")
	flag.Parse()
	dir, err := os.MkdirTemp("", "barnabas-budget-")
	if err == nil {
		err = run(dir, *program, *limitMB, *duration)
	}
	if err != nil {
		fmt.Printf("FAIL: %v\ndirectory %s\n", err, dir)
		os.Exit(1)
	}
	os.RemoveAll(dir)
	fmt.Println("2 passed, 0 failed")
}

func run(dir, program string, limitMB int, duration time.Duration) error {
	cache, err := peers.OpenCache(os.Stderr)
	if err != nil {
		return err
	}
	const logins = `org.apache.kafka.common.security.plain.PlainLoginModule required user_mallory="%s" user_alice="%[1]s";`
	broker, err := cache.StartBroker(peers.Kind("barnabas"), peers.BrokerOptions{
		Dir: dir, Program: program, SASLPort: peers.AnyPort,
		Wrap: []string{"sh", "-c", fmt.Sprintf(`ulimit -d %d && exec "$@"`, limitMB*1000*1000/1024), "sh"},
		Config: map[string]string{
			"listener.name.sasl_plaintext.plain.sasl.jaas.config": fmt.Sprintf(logins, password),
			"barnabas.admin.listener":                             "",
		},
	})
	if err != nil {
		return err
	}
	defer broker.Close()
	address := fmt.Sprintf("127.0.0.1:%d", broker.Options.SASLPort)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	other, err := startBystander(ctx, address)
	if err != nil {
		return err
	}
	alone, err := other.measureRate(ctx, 5*time.Second)
	if err != nil {
		return err
	}
	fmt.Printf("limit %d MB; the other user's consumer alone: %.0f records/s\n", limitMB, alone)
	if err := runPhase(ctx, "before the restart", broker, other, alone, duration/2); err != nil {
		return err
	}
	broker.Kill()
	if err := broker.Start(); err != nil {
		return err
	}
	return runPhase(ctx, "after the restart", broker, other, alone, duration/2)
}

// runPhase lets the user go on for some time, and prints what that did to the broker and to the other user.
func runPhase(ctx context.Context, name string, broker *peers.Broker, other *bystander, alone float64, d time.Duration) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	peakBytes := make(chan int64, 1)
	go func() { peakBytes <- watchBroker(ctx, broker.Process, cancel) }()
	if err := other.awaitRecords(ctx); err != nil {
		return fmt.Errorf("%s: %w", name, err)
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
	fmt.Printf("%s: at most %d MB of memory; the other user's consumer: %.0f records/s\n%s", name, <-peakBytes/1e6, rate, report)
	logged, _ := os.ReadFile(filepath.Join(broker.Options.Dir, "broker.log"))
	switch {
	case err != nil:
		return fmt.Errorf("%s: %w", name, err)
	case rate < alone*0.9:
		return fmt.Errorf("%s: the other user's consumer has lost its rate", name)
	case rejections == 0:
		return fmt.Errorf("%s: the user was never rejected", name)
	case !bytes.Contains(logged, []byte("User:mallory")) || !bytes.Contains(logged, []byte("used up its share")):
		return fmt.Errorf("%s: no incident names the user", name)
	}
	return nil
}

// watchBroker returns the most anonymous memory that the process has had until ctx ends. It calls fail if the process exits.
func watchBroker(ctx context.Context, process *peers.Process, fail func(error)) (peakBytes int64) {
	for {
		if sample, err := procfs.Read(process.Pid); err == nil {
			peakBytes = max(peakBytes, sample.RSSAnon)
		}
		select {
		case <-ctx.Done():
			return peakBytes
		case <-process.Done():
			fail(errors.Join(errors.New("the broker has ended"), process.Err()))
			return peakBytes
		case <-time.After(200 * time.Millisecond):
		}
	}
}
