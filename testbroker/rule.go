package testbroker

import (
	"encoding/json"
	"errors"
	"net/http"
	"strconv"
	"time"
)

// Rule makes requests fail. It applies to each request that matches all of its conditions, until Count is reached. If
// several rules match a request, the one that was added first applies. Rules do not apply to requests between the brokers of
// a cluster. A rule is invalid if it has a Topic, Partition or Group that its API has no field for.
//
//	b.AddRule(testbroker.Rule{API: "Produce", Topic: "orders", Count: 1, Cut: true, After: true})
type Rule struct {
	API         string  `json:"api,omitempty"`         // only this API, such as "Produce"; default: all
	Topic       string  `json:"topic,omitempty"`       // only requests that name this topic; default: all
	Partition   *int32  `json:"partition,omitempty"`   // only this partition of Topic; default: all
	Group       string  `json:"group,omitempty"`       // only requests that name this group; default: all
	ClientID    string  `json:"clientId,omitempty"`    // only requests with this client id; default: all
	Principal   string  `json:"principal,omitempty"`   // such as "User:alice" or "User:ANONYMOUS"; default: all
	Broker      int32   `json:"broker,omitempty"`      // id of the broker that gets the request; default: all
	Count       int     `json:"count,omitempty"`       // apply to at most this many requests; default: no limit
	Probability float64 `json:"probability,omitempty"` // chance that the rule applies to a matching request; default: 1
	Seed        uint64  `json:"seed,omitempty"`        // seed for Probability; the same seed chooses the same requests

	// After makes the broker execute the request before it fails it, so records are written and offsets are committed.
	// Without After, a request that gets Error, Cut or NoResponse has no effect. With HalfResponse, Slow or only a Delay, the
	// request is always executed.
	After bool `json:"after,omitempty"`

	// What the client gets instead of the response: at most one of these five.
	Error        string        `json:"error,omitempty"`        // Kafka's name of an error, such as "NOT_LEADER_OR_FOLLOWER"
	Cut          bool          `json:"cut,omitempty"`          // a closed connection
	NoResponse   bool          `json:"noResponse,omitempty"`   // nothing; the connection stays open
	HalfResponse bool          `json:"halfResponse,omitempty"` // the first half of the response's bytes, then a closed connection
	Slow         time.Duration `json:"-"`                      // the response in pieces that are spread over this time; "slowMs" in JSON

	Delay time.Duration `json:"-"` // wait this long before any of the above; "delayMs" in JSON
}

// plainRule is a Rule without its methods.
type plainRule Rule

type ruleJSON struct {
	plainRule
	DelayMs int64 `json:"delayMs,omitempty"`
	SlowMs  int64 `json:"slowMs,omitempty"`
}

// MarshalJSON implements [json.Marshaler].
func (r Rule) MarshalJSON() ([]byte, error) {
	return json.Marshal(ruleJSON{plainRule: plainRule(r), DelayMs: milliseconds(r.Delay), SlowMs: milliseconds(r.Slow)})
}

// UnmarshalJSON implements [json.Unmarshaler].
func (r *Rule) UnmarshalJSON(b []byte) error {
	var read ruleJSON
	if err := json.Unmarshal(b, &read); err != nil {
		return err
	}
	*r = Rule(read.plainRule)
	r.Delay, r.Slow = time.Duration(read.DelayMs)*time.Millisecond, time.Duration(read.SlowMs)*time.Millisecond
	return nil
}

// ActiveRule is a rule of a broker.
type ActiveRule struct {
	ID      int  `json:"id"`
	Applied int  `json:"applied"` // number of requests that the rule has applied to
	Rule    Rule `json:"rule"`
}

// AddRule adds a rule that makes requests fail, and returns the rule's id. An invalid rule fails the test.
func (b *Broker) AddRule(r Rule) int {
	b.test().Helper()
	var added ActiveRule
	b.failOnError(b.call("POST", "/rules", r, &added))
	return added.ID
}

// Rules returns the rules in the order in which they were added, and how often each has applied.
func (b *Broker) Rules() []ActiveRule {
	b.test().Helper()
	var rules []ActiveRule
	b.failOnError(b.call("GET", "/rules", nil, &rules))
	return rules
}

// RemoveRules removes the rules with these ids, or all if none is given. It ignores an id that no rule has.
func (b *Broker) RemoveRules(ids ...int) {
	b.test().Helper()
	if len(ids) == 0 {
		b.failOnError(b.call("DELETE", "/rules", nil, nil))
	}
	for _, id := range ids {
		err := b.call("DELETE", "/rules/"+strconv.Itoa(id), nil, nil)
		var rejected *rejection
		if errors.As(err, &rejected) && rejected.status == http.StatusNotFound {
			continue
		}
		b.failOnError(err)
	}
}
