package brokertest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/broker/txn"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
)

// maxAhead is how far the clock can be ahead of the system's.
const maxAhead = 100 * 365 * 24 * time.Hour

// settleTimeout is how long Advance waits for one write of a coordinator. A write takes this long only while too few
// replicas are in sync.
const settleTimeout = 30 * time.Second

// Now returns the time of the brokers: that of the system, plus all that Advance has added since the start or the last Reset.
func (b *Broker) Now() time.Time { return b.clock.Load().Now() }

// Advance moves the clock of the brokers forward. Everything that falls due in that interval runs in chronological order and
// has finished when Advance returns: retention and compaction; timeouts of sessions, rebalances, transactions and share
// group locks; and the expiry of offsets, transactional ids, producer ids, tokens and SASL sessions.
//
// The clocks of clients do not move. As a result, group members lose their sessions although they are still running, and
// records that clients write afterwards have old timestamps.
func (b *Broker) Advance(d time.Duration) {
	if b.t != nil {
		b.t.Helper()
	}
	b.failOnError(b.advanceClock(d))
}

func (c *cluster) advanceClock(d time.Duration) (err error) {
	c.changing.Lock()
	defer c.changing.Unlock()
	moved := c.clock.Load()
	if d < 0 || d > maxAhead-time.Until(moved.Now()) {
		return errors.New("the clock can only move forward, by at most 100 years")
	}
	if err := c.awaitRetentionSettings(context.Background()); err != nil {
		return err
	}
	settle := func() {
		if err == nil {
			ctx, cancel := context.WithTimeout(context.Background(), settleTimeout)
			defer cancel()
			err = c.waitForCoordinators(ctx)
		}
	}
	// The coordinators register their periodic checks with the clock themselves. The periodic tasks of the logs are
	// registered here, with the current settings.
	var failed error
	for _, b := range c.runningBrokers() {
		logs, settings := inspect.Broker(b).Parts().Logs, inspect.Broker(b).Config().Broker()
		defer moved.OnAdvance(settings.Log.RetentionCheckInterval, logs.RunRetention)()
		defer moved.OnAdvance(settings.Log.ProducerIDExpirationCheckInterval, logs.RunProducerExpiration)()
		compact := func() {
			err := logs.RunCompaction(context.Background())
			failed = cmp.Or(failed, err)
		}
		defer moved.OnAdvance(settings.Cleaner.Backoff, compact)()
	}
	settle()
	moved.Advance(d, settle)
	return errors.Join(err, failed, awaitMetadata(context.Background(), c.runningBrokers()))
}

// awaitRetentionSettings waits until the running brokers have compared their settings. Until then a broker of a new cluster deletes
// nothing, and Advance would skip its retention. A broker that is stopped cannot respond, and is not waited for.
func (c *cluster) awaitRetentionSettings(ctx context.Context) error {
	running := c.runningBrokers()
	for _, b := range running {
		err := retryUntilOK(ctx, func() error {
			report := inspect.Broker(b).Parts().Drift.Report()
			lacksResponse := slices.ContainsFunc(running, func(other *Broker) bool { return report.Unheard[other.id()] != nil })
			if report.Waiting && (lacksResponse || len(report.Unheard) == 0) {
				return fmt.Errorf("broker %d has yet to compare its settings with the others", b.id())
			}
			return nil
		})
		if err != nil {
			return err
		}
		inspect.Broker(b).Replicas.Reconfigure() // the broker does this a moment after it has published its report
	}
	return nil
}

// waitForCoordinators waits until the coordinators have finished their pending writes, including the markers of aborted transactions.
func (c *cluster) waitForCoordinators(ctx context.Context) error {
	for _, b := range c.runningBrokers() {
		parts := inspect.Broker(b).Parts()
		err := retryUntilOK(ctx, func() error {
			if !parts.Transactions.Idle() {
				return fmt.Errorf("the transaction coordinator of broker %d is still writing", b.id())
			}
			ending, _ := parts.Transactions.List(func(d *txn.Description) bool { return d.State == txn.PrepareAbort })
			if len(ending) > 0 {
				return fmt.Errorf("transaction %s is still being aborted", ending[0].TransactionalID)
			}
			if !parts.Groups.Idle() {
				return fmt.Errorf("the group coordinator of broker %d is still writing", b.id())
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}
