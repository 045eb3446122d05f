package testbroker

import (
	"time"
)

// Condition is what a test waits for, instead of sleeping. At least one of its parts is set; all that are set must hold.
type Condition struct {
	Topic string `json:"topic,omitempty"`
	// Records requires that the topic has at least this many records, as a consumer with isolation.level=read_committed gets
	// them now.
	Records int64 `json:"records,omitempty"`

	Group   string `json:"group,omitempty"`   // a classic, consumer, share or streams group
	Members int    `json:"members,omitempty"` // the group is stable and has exactly this many members
	// Lag, such as new(int64) for 0, requires that the group has committed offsets and that at most this many records follow
	// them, in Topic or else in all its topics. Markers and aborted records do not count; those of open transactions do.
	Lag *int64 `json:"lag,omitempty"`

	Timeout time.Duration `json:"-"` // a minute if it is 0; "timeoutMs" in JSON
}

// Await waits until a condition holds. The test fails if that takes longer than the condition's timeout. The broker needs a
// listener without TLS and login.
func (b *Broker) Await(c Condition) {
	b.test().Helper()
	body := struct {
		Condition
		TimeoutMs int64 `json:"timeoutMs,omitempty"`
	}{c, milliseconds(c.Timeout)}
	b.failOnError(b.call("POST", "/wait", body, nil))
}
