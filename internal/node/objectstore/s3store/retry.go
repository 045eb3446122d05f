package s3store

import (
	"context"
	"errors"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/retry"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
)

// patientTries lasts about half a minute, with the pauses of the retryer for a busy server.
const patientTries = 14

// newRetryer returns the SDK's standard retryer. Where its rules say nothing about an error, isPermanent decides.
func newRetryer(isPatient bool) aws.Retryer {
	return retry.NewStandard(func(o *retry.StandardOptions) {
		o.MaxBackoff = 5 * time.Second
		o.Retryables = append(o.Retryables, retry.IsErrorRetryableFunc(func(err error) aws.Ternary { return aws.BoolTernary(!isPermanent(err)) }))
		if isPatient {
			o.Throttles = append(o.Throttles, retry.IsErrorThrottleFunc(func(err error) aws.Ternary { return aws.BoolTernary(isBusy(err)) }))
		}
	})
}

// sendFunc makes one try of a call, and checks its response.
type sendFunc func(context.Context, *request) error

// retry makes a call that writes no object. The first two tries have a shorter timeout, because one connection hangs more often
// than a store.
func (b *bucket) retry(ctx context.Context, send sendFunc) error {
	for try := 1; ; try++ {
		err := b.sendOnce(ctx, b.stallTimeout>>max(b.retryer.MaxAttempts()-try, 0), send)
		if !b.awaitRetry(ctx, try, err) {
			return endOfCall(ctx, err)
		}
	}
}

// retryWrite makes a call that writes an object. Each try sends the same bytes.
//
// A try that has stalled may still be under way at the server. A server that stores a part of it would then replace the whole
// object of a later try. So a node does not repeat that try here, but uploads under a new key. A command has no other key.
func (b *bucket) retryWrite(ctx context.Context, send sendFunc) error {
	for try := 1; ; try++ {
		err := b.sendOnce(ctx, b.stallTimeout, send)
		if (errors.Is(err, objectstore.ErrStalled) && !b.isPatient) || !b.awaitRetry(ctx, try, err) {
			return endOfCall(ctx, err)
		}
	}
}

// awaitRetry reports whether another try follows the one that has returned err, and waits until it is due.
//
// The retryer decides that, but outside of the SDK's own loop. That loop ends with the headers of a response, so it would miss a
// body that is cut or hangs. A second loop around it would multiply the tries.
func (b *bucket) awaitRetry(ctx context.Context, try int, err error) bool {
	if err == nil {
		return false
	}
	if rejectsKeys(err) {
		b.credentials.forget()
	}
	tries := b.retryer.MaxAttempts()
	if b.isPatient && isBusy(err) {
		tries = patientTries
	}
	if try >= tries || !b.retryer.IsErrorRetryable(err) {
		return false
	}
	pause, delayErr := b.retryer.RetryDelay(try, err)
	return delayErr == nil && pace.Sleep(ctx, pause) == nil
}

// endOfCall returns the error of a call. If the caller has given up during a pause, that is no failure of the store.
func endOfCall(ctx context.Context, lastTry error) error {
	if lastTry != nil && ctx.Err() != nil {
		return ctx.Err()
	}
	return lastTry
}
