package ledger

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// Permissions grants ACLs through one broker after the other, and revokes every second one through the next broker. In the end, each
// broker must have all acknowledged changes. The cluster needs an authorizer.
type Permissions struct {
	base
	c       *cluster.Cluster
	client  *kgo.Client
	stop    context.CancelFunc
	running sync.WaitGroup

	mu      sync.Mutex
	granted map[string]bool // by topic; a change without an acknowledgement has no entry
	newest  time.Time
	gap     time.Duration
}

// Grantee is the principal whose ACLs the ledgers grant and revoke.
const Grantee = "User:grantee"

// NewPermissions returns the ledger.
func NewPermissions(c *cluster.Cluster) *Permissions {
	return &Permissions{c: c, granted: map[string]bool{}}
}

// Start implements Ledger.
func (l *Permissions) Start() (err error) {
	if l.client, err = kgo.NewClient(l.c.ClientOptions("permissions")...); err != nil {
		return err
	}
	var ctx context.Context
	ctx, l.stop = context.WithCancel(l.c.Context())
	l.newest = time.Now()
	l.running.Go(func() {
		for n := 0; ctx.Err() == nil; n++ {
			time.Sleep(100 * time.Millisecond)
			topic, keeps := fmt.Sprint("granted-", n), n%2 == 0
			if grant(ctx, l.broker(n/2), Grantee, topic) && (keeps || revoke(ctx, l.broker(n/2+1), topic)) {
				l.mu.Lock()
				l.granted[topic], l.gap, l.newest = keeps, max(l.gap, time.Since(l.newest)), time.Now()
				l.mu.Unlock()
			}
		}
	})
	return nil
}

func (l *Permissions) broker(turn int) *kgo.Broker { return l.client.Broker(1 + turn%l.c.Brokers) }

// grant lets a principal read a topic, and reports whether the broker has acknowledged that.
func grant(ctx context.Context, broker *kgo.Broker, principal, topic string) bool {
	r := kmsg.CreateACLsRequest{Creations: []kmsg.CreateACLsRequestCreation{{ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: topic,
		ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, Principal: principal, Host: "*",
		Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeAllow}}}
	response, err := r.RequestWith(ctx, broker)
	return err == nil && response.Results[0].ErrorCode == 0
}

// revoke deletes the ACL of Grantee for a topic, and reports whether the broker has acknowledged that.
func revoke(ctx context.Context, broker *kgo.Broker, topic string) bool {
	r := kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{{ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: &topic,
		ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, Principal: new(Grantee),
		Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny}}}
	response, err := r.RequestWith(ctx, broker)
	return err == nil && response.Results[0].ErrorCode == 0
}

// Silent implements Ledger.
func (l *Permissions) Silent(since time.Time) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.newest.After(since) {
		return ""
	}
	return "changes of ACLs; "
}

// ResetGap returns the longest time between two acknowledged changes since its last call.
func (l *Permissions) ResetGap() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	gap := l.gap
	l.gap = 0
	return gap
}

// Finish implements Ledger.
func (l *Permissions) Finish() error {
	l.stop()
	l.running.Wait()
	return l.ReadAgain()
}

// ReadAgain implements Ledger.
func (l *Permissions) ReadAgain() (err error) {
	r := kmsg.DescribeACLsRequest{ResourceType: kmsg.ACLResourceTypeTopic, ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
		Principal: new(Grantee), Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny}
	for turn := range l.c.Brokers {
		err = errors.Join(err, l.c.WaitFor("the acknowledged ACLs", func(ctx context.Context) error {
			response, err := r.RequestWith(ctx, l.broker(turn))
			if err != nil {
				return err
			}
			has := map[string]bool{}
			for _, resource := range response.Resources {
				has[resource.ResourceName] = true
			}
			for topic, want := range l.granted {
				if has[topic] != want {
					return fmt.Errorf("broker %d has the ACL of %s: %t", 1+turn, topic, has[topic])
				}
			}
			return nil
		}))
	}
	return err
}

// String implements Ledger.
func (l *Permissions) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return fmt.Sprintf("permissions: %d grants and revocations were acknowledged", len(l.granted))
}
