package txn

import (
	"context"
	"log/slog"
	"time"

	"github.com/barnabas-broker/barnabas/broker/clock"
	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/protocol"
)

// StateTopic is the internal topic that holds transactional ids and their transactions.
const StateTopic = "__transaction_state"

// Config is the part of the broker's configuration that transactions obey. The zero value
// of each field means Kafka's default.
type Config struct {
	MaxTimeout            time.Duration // transaction.max.timeout.ms; 15 min
	IDExpiration          time.Duration // transactional.id.expiration.ms; 7 days
	AbortTimedOutInterval time.Duration // transaction.abort.timed.out.transaction.cleanup.interval.ms; 10 s
	RemoveExpiredInterval time.Duration // transaction.remove.expired.transaction.cleanup.interval.ms; 1 h
}

func (c Config) withDefaults() Config {
	setDefault(&c.MaxTimeout, 15*time.Minute)
	setDefault(&c.IDExpiration, 7*24*time.Hour)
	setDefault(&c.AbortTimedOutInterval, 10*time.Second)
	setDefault(&c.RemoveExpiredInterval, time.Hour)
	return c
}

func setDefault(v *time.Duration, d time.Duration) {
	if *v == 0 {
		*v = d
	}
}

// Options of a [Coordinator]. Storage, Markers and ProducerID are required.
type Options struct {
	Config  Config
	Storage coordinator.Storage // of __transaction_state. It must not have a timeout: a decision that may be in the log must not be taken again the other way
	Markers MarkerWriter
	// ProducerID returns a producer id that has never been used. It may block.
	ProducerID func(context.Context) (int64, error)
	Logger     *slog.Logger // default: discard
	Clock      *clock.Clock // default: the system clock
}

// Marker says in a partition how a producer's transaction has ended.
type Marker struct {
	ProducerID         int64
	ProducerEpoch      int16
	Commit             bool
	CoordinatorEpoch   int32
	TransactionVersion int16 // from 2 on the epoch is higher than that of the transaction's batches
}

// MarkerWriter writes markers, here or on the brokers that lead the partitions.
type MarkerWriter interface {
	// WriteMarker calls done exactly once, maybe before it returns: with nil when the marker
	// is replicated, or when there is no such partition any more. After an error it is called
	// again for the same marker.
	WriteMarker(partition protocol.TopicPartition, marker Marker, done func(error))
}
