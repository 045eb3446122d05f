// Package ledger has the loads of the fault harness. Each of them keeps a ledger of what the cluster has promised, and
// compares it with what clients see, during the faults and after them.
//
// A promise that is broken while the load goes on is reported to the cluster (Cluster.Fail), which ends the run.
package ledger

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// Ledger is a load with what must come of it. Its methods are called in this order, all but Check once.
type Ledger interface {
	// Start begins the load, which goes on through all faults.
	Start() error
	// Silent names what has not been served since a moment.
	Silent(since time.Time) string
	// Check holds after each fault what is read against what was acknowledged before.
	Check() error
	// Finish ends the load. Whatever was acknowledged must be seen.
	Finish() error
	// ReadAgain reads everything once more, after a clean restart of all brokers.
	ReadAgain() error
	// Topics are those whose replicas must be equal in the end, byte for byte, with how many partitions they have.
	Topics() map[string]int
	// String is the line of the ledger in the report.
	String() string
}

// base has the methods of Ledger for loads that do not need them.
type base struct{}

func (base) Silent(time.Time) string { return "" }
func (base) Check() error            { return nil }
func (base) ReadAgain() error        { return nil }
func (base) Topics() map[string]int  { return nil }

// readTopics gives the records of topics to take, from their starts on, until left is empty. It fails if nothing more comes.
func readTopics(c *cluster.Cluster, topics []string, take func(*kgo.Record) error, left func() string, options ...kgo.Opt) error {
	client, err := kgo.NewClient(c.ClientOptions("reader", append(options, kgo.ConsumeTopics(topics...), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))...)...)
	if err != nil {
		return err
	}
	defer client.Close()
	var last error
	for newest := time.Now(); left() != ""; {
		polling, cancel := context.WithTimeout(context.Background(), time.Second)
		fetches := client.PollFetches(polling)
		cancel()
		fetches.EachError(func(topic string, partition int32, err error) {
			if !errors.Is(err, context.DeadlineExceeded) {
				last = fmt.Errorf("%s-%d: %w", topic, partition, err)
			}
		})
		for _, r := range fetches.Records() {
			newest = time.Now()
			if err := take(r); err != nil {
				return err
			}
		}
		if time.Since(newest) > cluster.WaitTimeout {
			return fmt.Errorf("nothing more can be read for %v, and it lacks %s; the last error: %w", cluster.WaitTimeout, left(), last)
		}
	}
	return nil
}

// flush waits until all that a client was given is acknowledged.
func flush(client *kgo.Client) error {
	ctx, cancel := context.WithTimeout(context.Background(), cluster.WaitTimeout)
	defer cancel()
	if err := client.Flush(ctx); err != nil {
		return fmt.Errorf("records are not acknowledged for %v: %w", cluster.WaitTimeout, err)
	}
	return nil
}
