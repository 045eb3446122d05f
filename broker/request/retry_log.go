package request

import "time"

// retryLogInterval is the time between two log lines about the same repeated failure.
const retryLogInterval = 10 * time.Second

// RetryLog limits the log lines about a failure that is retried. The zero value logs the first failure at once. It is not
// safe for concurrent use.
type RetryLog struct{ Last time.Time }

// IsDue reports whether to log now.
func (l *RetryLog) IsDue() bool {
	now := time.Now()
	if now.Sub(l.Last) < retryLogInterval {
		return false
	}
	l.Last = now
	return true
}
