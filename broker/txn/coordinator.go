package txn

import (
	"context"
	"log/slog"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/internal/base/clock"
)

// ledPartitions loads the partitions that this broker leads, and writes their records.
type ledPartitions = coordinator.Runtime[*shard, *write]

// Coordinator is one broker's transaction coordinator.
type Coordinator struct {
	*ledPartitions

	// Constant after New.
	cfg        Config
	markers    MarkerWriter
	producerID func(context.Context) (int64, error)
	logger     *slog.Logger
	clock      *clock.Clock

	warnings coordinator.WarningLimiter // limits the rate of warnings about markers that cannot be written
}

// New returns a coordinator that leads no partition yet.
func New(opts Options) *Coordinator {
	if opts.Logger == nil {
		opts.Logger = slog.New(slog.DiscardHandler)
	}
	c := &Coordinator{cfg: opts.Config.withDefaults(), markers: opts.Markers, producerID: opts.ProducerID, logger: opts.Logger, clock: opts.Clock}
	c.ledPartitions = coordinator.New(coordinator.Options[*shard, *write]{Topic: StateTopic,
		Keys: "transactionalIds", Storage: opts.Storage, Logger: opts.Logger, New: c.newShard,
		Clock: opts.Clock, Budget: opts.Budget})
	c.Every(c.cfg.AbortTimedOutInterval, abortTimedOutEvent{})
	c.Every(c.cfg.RemoveExpiredInterval, expireIDsEvent{})
	return c
}

// TimeOut begins to abort the open transaction of a transactional id, as if its timeout had passed. It is for tests.
func (c *Coordinator) TimeOut(id string) { _ = c.Do(id, forceTimeoutEvent{id: id}) }
