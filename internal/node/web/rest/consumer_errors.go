package rest

import (
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kgo"
)

// maxQueuedErrors limits the errors that a Kafka client keeps for the next poll. They take about 1 MiB.
const maxQueuedErrors = 4096

// queuedErrorCounter counts the errors that the Kafka client of an instance has queued since its last poll. A client that is
// denied its group or its topics tries again for ever, and queues an error for each topic at each try, without a limit.
//
// The library has no hook for this queue, but logs each addition. So queuedErrorCounter is the client's [kgo.Logger].
// TestDeniedConsumerIsClosedIfItIsNotPolled fails if the message changes.
type queuedErrorCounter struct {
	count atomic.Int64
	end   func() // ends the instance; it is called in a goroutine of its own
}

// Level implements [kgo.Logger].
func (*queuedErrorCounter) Level() kgo.LogLevel { return kgo.LogLevelInfo }

// Log implements [kgo.Logger].
func (q *queuedErrorCounter) Log(_ kgo.LogLevel, message string, _ ...any) {
	if message == "injecting fake fetch with an error" && q.count.Add(1) == maxQueuedErrors {
		go q.end()
	}
}
