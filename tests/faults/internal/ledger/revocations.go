package ledger

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// The names of the clients of [Revocations]. The first must log in as a super user, and the second as [Grantee].
const (
	RevokerName = "revoker"
	GranteeName = "grantee"
)

const (
	// revocationLimit is the promise of docs/guides/zookeeper.md.
	revocationLimit = 5 * time.Second
	// grantsAhead is the number of ACLs that wait for their revocation. A broker that is cut off gets no new ACLs, so only the
	// revocation of an older one can show that the broker is out of date.
	grantsAhead   = 30
	revokePause   = time.Second
	observePause  = 250 * time.Millisecond
	changeTimeout = 2 * time.Second
	// recheckedCount is how many of the newest revocations Check tries again, although the broker has applied them.
	recheckedCount = 100
)

// Revocations revokes an ACL each second, through one broker after the other. The user that had the ACL tries it at each broker, on
// a connection that stays open, until the broker denies it. The cluster must be on ZooKeeper. What must hold:
//
//   - a revoked ACL ends at a broker within revocationLimit of the acknowledgement, or of the moment at which the broker has a
//     session again if that is later
//   - it does not come back
//   - an ACL that is not revoked works
type Revocations struct {
	base
	c              *cluster.Cluster
	metricsAddress func(*cluster.Node) string
	brokers        []*observedBroker
	stop           context.CancelFunc
	running        sync.WaitGroup

	mu      sync.Mutex
	granted []string     // the topics of the ACLs that are not revoked yet, the oldest first
	revoked []revocation // in the order of their acknowledgements
	fault   faultTimes
	// These describe the revoked ACLs that a broker still allowed.
	overdue                    map[string]bool // the topics of those that were older than revocationLimit
	oldest                     time.Duration   // the longest time since a revocation
	slowest, slowestSinceCheck delay
}

// delay is the time for which a broker had a session, and still allowed a revoked ACL.
type delay struct {
	revocation
	broker int32
	took   time.Duration
}

func (d delay) String() string {
	return fmt.Sprintf("broker %d had a session for %v and still allowed the ACL for %s, which was revoked at %s",
		d.broker, d.took.Round(time.Millisecond), d.topic, d.at.Format(time.TimeOnly))
}

// revocation is the acknowledged deletion of the ACL for a topic.
type revocation struct {
	topic string
	at    time.Time
}

// observedBroker has the clients that reach one broker, also while the others do not list it.
type observedBroker struct {
	node             *cluster.Node
	revoker, grantee *kgo.Client

	mu      sync.Mutex // held during an observation
	applied int        // the broker has been seen to deny Revocations.revoked[:applied]
	session sessionView
}

// NewRevocations returns the ledger. The function returns the address of a broker's administration port.
func NewRevocations(c *cluster.Cluster, metricsAddress func(*cluster.Node) string) *Revocations {
	return &Revocations{c: c, metricsAddress: metricsAddress, overdue: map[string]bool{}}
}

// Start implements [Ledger].
func (l *Revocations) Start() (err error) {
	for i, n := range l.c.Nodes() {
		b, seed := &observedBroker{node: n}, kgo.SeedBrokers(l.c.Addresses()[i])
		if b.revoker, err = kgo.NewClient(l.c.ClientOptions(RevokerName, seed)...); err != nil {
			return err
		}
		if b.grantee, err = kgo.NewClient(l.c.ClientOptions(GranteeName, seed)...); err != nil {
			return err
		}
		l.brokers = append(l.brokers, b)
	}
	var ctx context.Context
	ctx, l.stop = context.WithCancel(l.c.Context())
	l.running.Go(func() { l.change(ctx) })
	for _, b := range l.brokers {
		l.running.Go(func() {
			for ctx.Err() == nil {
				l.observe(ctx, b, 0) // a broker that does not respond allows nothing
				time.Sleep(observePause)
			}
		})
	}
	return l.Check()
}

// change grants and revokes ACLs until ctx ends.
func (l *Revocations) change(ctx context.Context) {
	for n := 0; ctx.Err() == nil; n++ {
		broker := l.brokers[n%len(l.brokers)].revoker.SeedBrokers()[0]
		attempt, cancel := context.WithTimeout(ctx, changeTimeout)
		if len(l.granted) > grantsAhead { // only this goroutine changes the list
			l.revokeOldest(attempt, broker)
		}
		isGranted := len(l.granted) <= grantsAhead && l.grantNew(attempt, broker, n)
		cancel()
		if !isGranted || len(l.granted) > grantsAhead {
			time.Sleep(revokePause)
		}
	}
}

// grantNew grants an ACL for a new topic. It never repeats a request that has failed: a frozen broker could execute the first
// request after the revocation.
func (l *Revocations) grantNew(ctx context.Context, broker *kgo.Broker, number int) bool {
	topic := fmt.Sprint("revoked-", number)
	// If the topic has a second ACL, the revocation changes its znode. Otherwise it deletes the znode.
	if number%2 == 0 && !grant(ctx, broker, "User:other", topic) {
		return false
	}
	if !grant(ctx, broker, Grantee, topic) {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.granted = append(l.granted, topic)
	return true
}

func (l *Revocations) revokeOldest(ctx context.Context, broker *kgo.Broker) {
	if !revoke(ctx, broker, l.granted[0]) {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.revoked = append(l.revoked, revocation{topic: l.granted[0], at: time.Now()})
	l.granted = l.granted[1:]
}

// BeginFault must be called before each fault.
func (l *Revocations) BeginFault() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.fault = faultTimes{began: time.Now()}
}

// EndFault must be called when a fault is healed.
func (l *Revocations) EndFault() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.fault.ended = time.Now()
}

// observe tries the revoked ACLs that the broker has not applied yet, and as many older ones as recheck says. It returns how many
// revocations the broker has applied. If an ACL has come back, the cluster fails.
func (l *Revocations) observe(ctx context.Context, b *observedBroker, recheck int) (applied int, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, revocationLimit)
	defer cancel()
	l.mu.Lock()
	first := max(0, b.applied-recheck)
	tried := l.revoked[first:]
	l.mu.Unlock()
	var topics []string
	for _, r := range tried {
		topics = append(topics, r.topic)
	}

	// The broker decides after this moment, and its session is read after the decision. So a delay of this process can make the
	// broker look faster, but never slower.
	asked := time.Now()
	allowed, err := b.allowedTopics(ctx, topics)
	if err != nil {
		return 0, err
	}
	if err := b.session.update(ctx, l.metricsAddress(b.node)); err != nil {
		return 0, err
	}
	oldest := slices.IndexFunc(topics, func(topic string) bool { return allowed[topic] })
	switch {
	case oldest < 0:
		b.applied = first + len(tried)
	case first+oldest < b.applied:
		l.c.Fail(fmt.Errorf("broker %d has denied the revoked ACL for %s, and allows it again", b.node.ID, topics[oldest]))
	default:
		b.applied = first + oldest
		l.noteAllowed(b, tried[oldest], asked)
	}
	return b.applied, nil
}

// noteAllowed records that a broker has allowed a revoked ACL at the given moment.
func (l *Revocations) noteAllowed(b *observedBroker, r revocation, allowedAt time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	age := allowedAt.Sub(r.at)
	l.oldest = max(l.oldest, age)
	if age > revocationLimit {
		l.overdue[r.topic] = true
	}
	d := delay{revocation: r, broker: b.node.ID, took: min(age, b.session.ageAt(allowedAt, l.fault))}
	if d.took > l.slowest.took {
		l.slowest = d
	}
	if d.took > l.slowestSinceCheck.took {
		l.slowestSinceCheck = d
	}
}

// allowedTopics returns the topics that Grantee may describe at the broker. A permission to read implies that.
func (b *observedBroker) allowedTopics(ctx context.Context, topics []string) (map[string]bool, error) {
	request := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}} // nil would ask for all topics
	for _, topic := range topics {
		request.Topics = append(request.Topics, kmsg.MetadataRequestTopic{Topic: &topic})
	}
	response, err := request.RequestWith(ctx, b.grantee.SeedBrokers()[0])
	if err != nil {
		return nil, err
	}
	if len(response.Topics) != len(topics) {
		return nil, fmt.Errorf("broker %d describes %d of %d topics", b.node.ID, len(response.Topics), len(topics))
	}
	allowed := map[string]bool{}
	for _, t := range response.Topics {
		allowed[*t.Topic] = t.ErrorCode != kerr.TopicAuthorizationFailed.Code
	}
	return allowed, nil
}

// Check implements [Ledger]. It waits for one more revocation, and until each broker has applied it. Otherwise the next fault could
// give a new session to a broker that has missed a revocation, and so hide that.
func (l *Revocations) Check() error {
	before, _ := l.progress()
	err := l.c.WaitFor("another revocation", func(context.Context) error {
		if count, _ := l.progress(); count == before {
			return errors.New("none is acknowledged")
		}
		return nil
	})
	if err != nil {
		return err
	}
	if err := l.waitForBrokers(recheckedCount); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.slowestSinceCheck.took > time.Second {
		l.c.Logf("   %v", l.slowestSinceCheck)
	}
	l.slowestSinceCheck = delay{}
	return nil
}

// progress returns the number of revocations, and the topic of the newest ACL.
func (l *Revocations) progress() (revoked int, newestGrant string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.granted) > 0 {
		newestGrant = l.granted[len(l.granted)-1]
	}
	return len(l.revoked), newestGrant
}

// waitForBrokers waits until each broker has applied the changes that are acknowledged by now. It also tries an ACL that is not
// revoked, because a broker that denies everything would pass the other checks.
func (l *Revocations) waitForBrokers(recheck int) error {
	wanted, _ := l.progress()
	for _, b := range l.brokers {
		err := l.c.WaitFor(fmt.Sprint("the changes of ACLs at broker ", b.node.ID), func(ctx context.Context) error {
			_, granted := l.progress()
			applied, err := l.observe(ctx, b, recheck)
			if err != nil {
				return err
			}
			allowed, err := b.allowedTopics(ctx, []string{granted})
			if err == nil && (applied < wanted || !allowed[granted]) {
				err = fmt.Errorf("it has applied %d of %d revocations; it allows the new ACL for %s: %t", applied, wanted, granted, allowed[granted])
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return l.c.Err()
}

// Finish implements [Ledger].
func (l *Revocations) Finish() error {
	l.stop()
	l.running.Wait()
	return nil
}

// ReadAgain implements [Ledger]. It reports a broker that was too slow only now, because an overloaded machine can cause that
// too. An earlier failure would end the run before the other ledgers have checked the records.
func (l *Revocations) ReadAgain() error {
	all, _ := l.progress()
	if err := l.waitForBrokers(all); err != nil {
		return err
	}
	if l.slowest.took > revocationLimit {
		return fmt.Errorf("a revocation took more than %v: %v", revocationLimit, l.slowest)
	}
	return nil
}

// String implements [Ledger].
func (l *Revocations) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return fmt.Sprintf("%d ACLs revoked; at least %d outlasted %v at a broker, the oldest for %v; the longest time with a session was %v",
		len(l.revoked), len(l.overdue), revocationLimit, l.oldest.Round(time.Millisecond), l.slowest.took.Round(time.Millisecond))
}
