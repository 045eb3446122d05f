// Package pace slows work down: it provides pauses between retries, and a limit on bytes per second.
//
// [Sleep] waits until a time has passed or a context has ended. A [Backoff] gives the pause after a number of failures. A [Limiter] keeps
// the transfers of any number of goroutines below a rate. Kafka's quotas, which allow bursts and report a throttle time, are in
// broker/quota.
package pace
