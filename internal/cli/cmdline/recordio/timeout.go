package recordio

import (
	"context"
	"fmt"
	"time"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/twmb/franz-go/pkg/kgo"
)

// The client library checks its time limits only between requests, and some requests take a minute or more. The functions of
// this file end such waits.

var errNoAcknowledgement = fmt.Errorf("no acknowledgement: %w", context.DeadlineExceeded)

// watchDelivery returns a context that ends with errNoAcknowledgement if a producer has records, and their acknowledged count
// does not change within the time limit.
func watchDelivery(e *session.Env, cl *kgo.Client, acknowledged func() int) (context.Context, context.CancelFunc) {
	deliveryTimeout, _ := cl.OptValue(kgo.RecordDeliveryTimeout).(time.Duration)
	limit := max(e.Timeout, deliveryTimeout) + time.Second // the library's own error should come first, because it names the cause
	ctx, cancel := context.WithCancelCause(e.Ctx)
	go func() {
		tick := time.NewTicker(100 * time.Millisecond)
		defer tick.Stop()
		for last, progressed := 0, time.Now(); time.Since(progressed) < limit; {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			if count := acknowledged(); count != last || cl.BufferedProduceRecords() == 0 {
				last, progressed = count, time.Now()
			}
		}
		cancel(errNoAcknowledgement)
	}()
	return ctx, func() { cancel(nil) }
}

// produceAndWait is like ProduceSync, but returns when ctx ends even if a request is in flight.
func produceAndWait(ctx context.Context, cl *kgo.Client, r *kgo.Record) error {
	result := make(chan error, 1)
	own := *r // the client may still change it after ctx has ended
	cl.Produce(ctx, &own, func(_ *kgo.Record, err error) { result <- err })
	select {
	case err := <-result:
		*r = own
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// connect creates the consumer's client. The function that it returns closes the client, and waits at most --timeout for it
// to leave its group.
func (c *consumer) connect(opts []kgo.Opt) (disconnect func(), err error) {
	ctx, abort := context.WithCancel(context.WithoutCancel(c.e.Ctx))
	if c.cl, err = c.e.Connect(append(opts, kgo.WithContext(ctx))...); err != nil {
		abort()
		return nil, err
	}
	return func() {
		defer abort()
		limit := time.AfterFunc(c.e.Timeout, abort)
		defer limit.Stop()
		c.cl.Close()
	}, nil
}
