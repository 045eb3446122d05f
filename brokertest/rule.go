package brokertest

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/protocol/schema"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Rule makes requests fail. It applies to each request that matches all of its conditions, until Count is reached. If
// several rules match a request, the one that was added first applies. Rules do not apply to requests between the brokers of
// a cluster. A rule is invalid if it has a Topic, Partition or Group that its API has no field for.
//
//	b.AddRule(brokertest.Rule{API: "Produce", Topic: "orders", Count: 1, Cut: true, After: true})
type Rule struct {
	API         string  `json:"api,omitempty"`         // only this API, such as "Produce"; default: all
	Topic       string  `json:"topic,omitempty"`       // only requests that name this topic; default: all
	Partition   *int32  `json:"partition,omitempty"`   // only this partition of Topic, such as new(int32(2)); default: all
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
	Count       *int     `json:"count,omitempty"`
	Probability *float64 `json:"probability,omitempty"`
	DelayMs     int64    `json:"delayMs,omitempty"`
	SlowMs      int64    `json:"slowMs,omitempty"`
}

// MarshalJSON implements [json.Marshaler].
func (r Rule) MarshalJSON() ([]byte, error) {
	written := ruleJSON{plainRule: plainRule(r), DelayMs: r.Delay.Milliseconds(), SlowMs: r.Slow.Milliseconds()}
	if r.Count != 0 {
		written.Count = &r.Count
	}
	if r.Probability != 0 {
		written.Probability = &r.Probability
	}
	return json.Marshal(written)
}

// maxDelay limits the delays and timeouts that can be given in JSON. It is longer than any test runs.
const maxDelay = 24 * time.Hour

// UnmarshalJSON implements [json.Unmarshaler]. Fields that a rule does not have are errors.
func (r *Rule) UnmarshalJSON(b []byte) error {
	var read ruleJSON
	if err := decodeStrictly(b, &read); err != nil {
		return err
	}
	*r = Rule(read.plainRule)
	// In a Rule, 0 means "not set". Reject an explicit 0 in JSON, because a test that computed it means "never", not
	// "always".
	if read.Count != nil {
		if r.Count = *read.Count; r.Count == 0 {
			return errors.New("count must be at least 1; omit it for no limit")
		}
	}
	if read.Probability != nil {
		if r.Probability = *read.Probability; r.Probability == 0 {
			return errors.New("probability must be greater than 0; omit it to apply the rule always")
		}
	}
	if min(read.DelayMs, read.SlowMs) < 0 || max(read.DelayMs, read.SlowMs) > maxDelay.Milliseconds() {
		return fmt.Errorf("delayMs and slowMs must be between 0 and %d", maxDelay.Milliseconds())
	}
	r.Delay, r.Slow = time.Duration(read.DelayMs)*time.Millisecond, time.Duration(read.SlowMs)*time.Millisecond
	return nil
}

// ActiveRule is a rule of a broker.
type ActiveRule struct {
	ID      int  `json:"id"`
	Applied int  `json:"applied"` // number of requests that the rule has applied to
	Rule    Rule `json:"rule"`
}

// activeRule is a rule in the form in which requests are compared with it. Applied and random are guarded by rules.mu.
type activeRule struct {
	ActiveRule
	key    int16 // API key that the rule applies to; -1 for all
	code   protocol.ErrorCode
	random *rand.Rand
}

// newRule checks a rule.
func newRule(r Rule) (*activeRule, error) {
	a := &activeRule{ActiveRule: ActiveRule{Rule: r}, key: -1, random: rand.New(rand.NewPCG(r.Seed, 0))}
	actions := 0
	for _, is := range []bool{r.Error != "", r.Cut, r.NoResponse, r.HalfResponse, r.Slow != 0} {
		if is {
			actions++
		}
	}
	switch {
	case actions > 1:
		return nil, errors.New("a rule may have only one of error, cut, noResponse, halfResponse and slowMs")
	case actions == 0 && r.Delay == 0:
		return nil, errors.New("a rule needs one of error, cut, noResponse, halfResponse, slowMs and delayMs")
	case r.Count < 0 || r.Delay < 0 || r.Slow < 0 || r.Broker < 0 || r.Probability < 0 || r.Probability > 1:
		return nil, errors.New("the numbers of a rule must not be negative, and probability must be between 0 and 1")
	case r.Partition != nil && (r.Topic == "" || *r.Partition < 0):
		return nil, errors.New("partition needs a topic, and must not be negative")
	case r.Principal != "" && !strings.Contains(r.Principal, ":"):
		return nil, fmt.Errorf("principal %q has no type; it is written as User:alice", r.Principal)
	}
	if r.Partition != nil {
		a.Rule.Partition = new(*r.Partition) // copy it, because the caller may change its variable
	}
	if r.API != "" {
		i := slices.IndexFunc(schema.All(), func(api schema.API) bool { return strings.EqualFold(api.Name, r.API) })
		if i < 0 {
			return nil, fmt.Errorf("there is no API %q; names are written as Produce, ListOffsets, JoinGroup", r.API)
		}
		a.key = schema.All()[i].Key
		if err := checkNames(r, a.key); err != nil {
			return nil, err
		}
	}
	if r.Error != "" {
		for a.code = -1; a.code.Error() != strings.ToUpper(r.Error); a.code++ {
			if a.code > 1000 {
				return nil, fmt.Errorf("there is no error %q; names are written as NOT_LEADER_OR_FOLLOWER", r.Error)
			}
		}
		if a.code == protocol.None {
			return nil, errors.New("NONE is not an error: a client would treat the request as successful")
		}
		if noErrorResponse[a.key] {
			return nil, fmt.Errorf("a rule cannot respond to %s with an error; it can cut the connection", r.API)
		}
	}
	return a, nil
}

// rules holds the active rules, which all brokers of a test cluster share.
type rules struct {
	count atomic.Int32 // len(list), so that requests need no lock while there are no rules

	mu   sync.Mutex
	last int // the last id assigned
	list []*activeRule
}

func (rs *rules) add(r Rule) (ActiveRule, error) {
	a, err := newRule(r)
	if err != nil {
		return ActiveRule{}, err
	}
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.last++
	a.ID = rs.last
	rs.list = append(rs.list, a)
	rs.count.Store(int32(len(rs.list)))
	return a.ActiveRule, nil
}

// remove removes the rule with an id. It reports whether there was one.
func (rs *rules) remove(id int) bool {
	return rs.removeWhere(func(a *activeRule) bool { return a.ID == id })
}

func (rs *rules) removeAll() { rs.removeWhere(func(*activeRule) bool { return true }) }

func (rs *rules) removeWhere(selected func(*activeRule) bool) bool {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	before := len(rs.list)
	rs.list = slices.DeleteFunc(rs.list, selected)
	rs.count.Store(int32(len(rs.list)))
	return len(rs.list) < before
}

func (rs *rules) active() []ActiveRule {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	list := []ActiveRule{}
	for _, a := range rs.list {
		list = append(list, a.ActiveRule)
	}
	return list
}

// intercept gets every request before its handler.
func (b *Broker) intercept(r *network.Request, handle func(*network.Request)) {
	if r.ClientID == ownClient {
		handle(r)
		return
	}
	if sender := b.brokerByClientID(r.ClientID); sender != nil {
		if r.Key == protocol.KeyFetch && sender.lagging.Load() {
			r.HangUp(errors.New("the test keeps the replicas of this broker out of sync"))
			return
		}
		handle(r)
		return
	}
	kept := b.recorder.begin(r)
	if b.release != nil {
		if handle = b.release.handler(r, handle); handle == nil {
			return
		}
	}
	b.rules.intercept(r, handle, kept)
}

// brokerByClientID returns the broker of this cluster that uses clientID for its requests, or nil if there is none.
func (c *cluster) brokerByClientID(clientID string) *Broker {
	if id, ok := strings.CutPrefix(clientID, "broker-"); ok && len(c.brokers) > 1 {
		if n, err := strconv.Atoi(id); err == nil && n >= 1 && n <= len(c.brokers) {
			return c.brokers[n-1]
		}
	}
	return nil
}

// receivingBrokerID returns the id of the broker that received a request.
func receivingBrokerID(r *network.Request) int32 { return request.ClientOf(r).Context.NodeID }

// intercept sees every request before its handler does, and applies the rules. The parameter kept is the request's entry in
// the recording, or nil if recording is off.
func (rs *rules) intercept(r *network.Request, handle func(*network.Request), kept *recordedRequest) {
	if rs.count.Load() == 0 {
		handle(r)
		return
	}
	message := decode(r)
	if message == nil {
		handle(r) // the handler rejects the invalid request
		return
	}
	rule, sessionEnds := rs.match(r, message)
	if kept != nil && rule != nil {
		kept.noteRule(rule.ID)
	}
	switch {
	case sessionEnds:
		r.Reply(&kmsg.FetchResponse{ErrorCode: int16(protocol.ErrFetchSessionIDNotFound)})
	case rule == nil:
		handle(r)
	case rule.Rule.HalfResponse || rule.Rule.Slow > 0:
		r.InterceptResponse(func() {
			r.Conn.Mute(rule.Rule.Delay + rule.Rule.Slow)
			go rule.sendInParts(r, kept)
		})
		handle(r)
	case rule.Rule.After:
		r.InterceptResponse(func() {
			if kept != nil {
				kept.installResponseHook(r)
			}
			if rule.Rule.Delay == 0 {
				rule.failRequest(r, message)
				return
			}
			r.Conn.Mute(rule.Rule.Delay) // like Apache Kafka, read no further request until the response is sent
			time.AfterFunc(rule.Rule.Delay, func() { rule.failRequest(r, message) })
		})
		handle(r)
	case rule.Rule.Delay > 0 && !r.Delay(rule.Rule.Delay):
		r.ReplyNothing() // the broker is stopping
	case rule.Rule.Error == "" && !rule.Rule.Cut && !rule.Rule.NoResponse:
		handle(r)
	default:
		rule.failRequest(r, message)
	}
}

// failRequest ends a request in the way that the rule defines.
func (a *activeRule) failRequest(r *network.Request, message kmsg.Request) {
	if a.Rule.After && (a.Rule.Error != "" || a.Rule.Cut || a.Rule.NoResponse) {
		r.ClearResponse()
	}
	produce, isProduce := message.(*kmsg.ProduceRequest)
	switch {
	case a.Rule.Cut, a.Rule.Error != "" && isProduce && produce.Acks == 0:
		// A producer with acks=0 gets no response, so a closed connection is the only way to report an error.
		r.HangUp(fmt.Errorf("rule %d of the test", a.ID))
	case a.Rule.NoResponse:
		r.NeverReply()
	case a.Rule.Error != "":
		response := errorResponse(message, a.code)
		if fetch, ok := message.(*kmsg.FetchRequest); ok && !isFetchSessionError(a.code) {
			response = fetchErrorResponse(fetch, a.code)
		}
		if !a.Rule.After {
			r.Reply(response)
			return
		}
		encoded, err := protocol.AppendResponse(r.BeginResponse(response.IsFlexible()), response)
		if err != nil {
			r.ReplyUnencodable(err)
			return
		}
		r.Encoded = encoded
		r.CountCodes(response)
		r.ReplyEncoded()
	default:
		r.SendResponse()
	}
}

// match returns the rule that applies to a request, or nil.
//
// In a fetch session, the client lists all its partitions only in the first request. For a later request, match therefore
// cannot determine whether a rule for a topic applies, or which partitions should get an error. In that case it sets sessionEnds.
// The broker then responds that it does not know the session, as it would after evicting it, and the client starts a new
// session with all partitions.
func (rs *rules) match(r *network.Request, message kmsg.Request) (rule *activeRule, sessionEnds bool) {
	fetch, isFetch := message.(*kmsg.FetchRequest)
	inSession := isFetch && fetch.SessionEpoch > 0
	named := sync.OnceValue(func() *requestNames { return namesOf(r, message) })
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for _, a := range rs.list {
		if (a.key >= 0 && a.key != r.Key) || (a.Rule.ClientID != "" && a.Rule.ClientID != r.ClientID) ||
			(a.Rule.Count > 0 && a.Applied >= a.Rule.Count) || (a.Rule.Error != "" && noErrorResponse[r.Key]) {
			continue
		}
		if (a.Rule.Broker != 0 && a.Rule.Broker != receivingBrokerID(r)) || (a.Rule.Principal != "" && a.Rule.Principal != r.Session.Principal.String()) {
			continue
		}
		if a.Rule.Group != "" && !slices.Contains(named().groups, a.Rule.Group) {
			continue
		}
		if inSession && (a.Rule.Topic != "" || (a.Rule.Error != "" && !isFetchSessionError(a.code))) {
			return nil, true
		}
		if a.Rule.Topic != "" {
			wanted := protocol.TopicPartition{Topic: a.Rule.Topic, Partition: wholeTopic}
			if a.Rule.Partition != nil {
				wanted.Partition = *a.Rule.Partition
			}
			if !slices.Contains(named().partitions, wanted) {
				continue
			}
		}
		if a.Rule.Probability > 0 && a.random.Float64() >= a.Rule.Probability {
			continue
		}
		a.Applied++
		return a, false
	}
	return nil, false
}

// decode returns the request as a kmsg message, or nil if it is not valid.
func decode(r *network.Request) kmsg.Request {
	if r.Msg != nil {
		return r.Msg
	}
	message := kmsg.RequestForKey(r.Key)
	if message == nil || !r.API.Serves(r.Version) || r.Version > message.MaxVersion() {
		return nil
	}
	if _, err := schema.Check(r.Key, r.Version, r.Body, schema.Limits{MemoryBytes: request.ClientOf(r).Context.Sockets.Memory.DecodeLimit()}); err != nil {
		return nil
	}
	message.SetVersion(r.Version)
	if err := message.ReadFrom(slices.Clone(r.Body)); err != nil {
		return nil
	}
	return message
}
