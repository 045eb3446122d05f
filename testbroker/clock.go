package testbroker

import "time"

// Now returns the time of the brokers: that of the system, plus all that Advance has added since the start or the last Reset.
// It has whole milliseconds.
func (b *Broker) Now() time.Time {
	b.test().Helper()
	var clock struct {
		NowMs int64 `json:"nowMs"`
	}
	b.failOnError(b.call("GET", "/clock", nil, &clock))
	return time.UnixMilli(clock.NowMs)
}

// Advance moves the clock of the brokers forward. Everything that falls due in that interval runs in chronological order and
// has finished when Advance returns: retention and compaction; timeouts of sessions, rebalances, transactions and share
// group locks; and the expiry of offsets, transactional ids, producer ids, tokens and SASL sessions.
//
// The clocks of clients do not move. As a result, group members lose their sessions although they are still running, and
// records that clients write afterwards have old timestamps.
func (b *Broker) Advance(d time.Duration) {
	b.test().Helper()
	b.failOnError(b.call("POST", "/clock", map[string]int64{"advanceMs": milliseconds(d)}, nil))
}
