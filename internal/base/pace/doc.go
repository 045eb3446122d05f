// Package pace slows work down: it has the pauses between tries, and the limit on bytes per second.
//
// [Sleep] waits for a time or a context. A [Backoff] gives the pause after a number of failures. A [Limiter] keeps the
// transfers of any number of goroutines below a rate. Kafka's quotas, which allow bursts and report a throttle time, are in
// broker/quota.
package pace
