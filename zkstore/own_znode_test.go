//go:build peers

package zkstore_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/zkstore"
)

// shortSession is the least that the server grants.
const shortSession = 4 * time.Second

// registrationOf returns the epoch of a broker's znode, or 0 if it has none.
func (c *cluster) registrationOf(id int32) int64 {
	c.Helper()
	there, stat, err := c.other.Exists(c.path(fmt.Sprint("/brokers/ids/", id)))
	c.must(err)
	if !there {
		return 0
	}
	return stat.Czxid
}

// deleteZnodesOf deletes the znodes of a killed broker, so that a test need not wait for its session to expire.
func (c *cluster) deleteZnodesOf(id int32) {
	c.Helper()
	operations := []any{&zk.DeleteRequest{Path: c.path(fmt.Sprint("/brokers/ids/", id)), Version: -1}}
	if data, _, _ := c.other.Get(c.path("/controller")); strings.Contains(string(data), fmt.Sprintf(`"brokerid":%d,`, id)) {
		operations = append(operations, &zk.DeleteRequest{Path: c.path("/controller"), Version: -1})
	}
	for _, operation := range operations {
		if _, err := c.other.Multi(operation); !errors.Is(err, zk.ErrNoNode) {
			c.must(err)
		}
	}
}

// logText collects a log.
type logText struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *logText) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *logText) has(text string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Contains(l.text.String(), text)
}

func (l *logText) attach(o *zkstore.Options) { o.Logger = slog.New(slog.NewTextHandler(l, nil)) }

const waitsForExpiry = "waiting for the session of the previous broker"

func TestStartWaitsOnlyAfterAKill(t *testing.T) {
	t.Parallel()
	var log logText
	c, relays := newRelayedCluster(t, 1, log.attach, func(o *zkstore.Options) { o.SessionTimeout = shortSession })
	c.stores[1].Close()
	c.start(1)
	if log.has(waitsForExpiry) {
		t.Error("the broker waits after a clean stop")
	}
	relays[1].isDown.Store(true) // a killed broker cannot end its session
	relays[1].cut()
	c.stores[1].Close()
	relays[1].isDown.Store(false)
	if s := c.start(1); !log.has(waitsForExpiry) || s.Image().ControllerID() != 1 {
		t.Errorf("the broker does not say that it waits, or the controller is %d", s.Image().ControllerID())
	}
}

// The operator has lowered the timeout in the file, and then the broker is killed. Its old session still has the longer timeout, so
// the new process must not take that session for a running copy of itself.
func TestStartWaitsForAnOldSessionWithALongerTimeout(t *testing.T) {
	t.Parallel()
	timeout := 3 * shortSession
	c, relays := newRelayedCluster(t, 1, func(o *zkstore.Options) { o.SessionTimeout = timeout })
	relays[1].isDown.Store(true)
	relays[1].cut()
	c.stores[1].Close()
	relays[1].isDown.Store(false)
	timeout = shortSession
	c.start(1)
}

// The copy loses its connection while it waits. ZooKeeper may have been down, so the two session timeouts begin again.
func TestSecondProcessWithTheSameIDFails(t *testing.T) {
	t.Parallel()
	c, _ := newRelayedCluster(t, 1, func(o *zkstore.Options) { o.SessionTimeout = shortSession })
	relay := newRelay(t)
	epoch, controllerEpoch := c.registrationOf(1), c.stores[1].Image().ControllerEpoch()
	var log logText
	options := zkstore.Options{Connect: relay.listener.Addr().String() + c.path(""), NodeID: 1, SessionTimeout: shortSession}
	log.attach(&options)
	result := make(chan error, 1)
	go func() {
		_, err := zkstore.Open(t.Context(), options)
		result <- err
	}()
	testkit.Eventually(t, "the wait", func() bool { return log.has(waitsForExpiry) })
	time.Sleep(shortSession / 2)
	cut := time.Now()
	relay.cut()
	err := <-result
	if inUse, ok := errors.AsType[*zkstore.IDInUseError](err); !ok || inUse.Addresses != "localhost:9001" {
		t.Errorf("the start gives %v", err)
	}
	if waited := time.Since(cut); waited < 2*shortSession {
		t.Errorf("the start has failed %v after the lost connection", waited)
	}
	if c.registrationOf(1) != epoch || c.stores[1].Image().ControllerEpoch() != controllerEpoch {
		t.Error("the running broker was disturbed")
	}
}

// The running broker is cut off from ZooKeeper while its copy waits, so its znode disappears. It still serves its clients.
func TestCopyDoesNotTakeTheIDOfABrokerThatIsCutOff(t *testing.T) {
	t.Parallel()
	c, relays := newRelayedCluster(t, 1, func(o *zkstore.Options) { o.SessionTimeout = shortSession })
	var log logText
	options := zkstore.Options{Connect: c.connect, NodeID: 1, SessionTimeout: shortSession,
		Dial: func(context.Context, *metadata.Broker) (zkstore.Conn, error) { return link{c, 1}, nil }}
	log.attach(&options)
	result := make(chan error, 1)
	go func() {
		s, err := zkstore.Open(t.Context(), options)
		if err == nil {
			s.Close()
		}
		result <- err
	}()
	testkit.Eventually(t, "the wait", func() bool { return log.has(waitsForExpiry) })
	relays[1].isDown.Store(true)
	relays[1].cut()
	c.deleteZnodesOf(1)
	if err := <-result; !errors.As(err, new(*zkstore.IDInUseError)) {
		t.Errorf("the start of the copy gives %v", err)
	}
}

func TestWaitForTheIDOutlastsAnOutage(t *testing.T) {
	t.Parallel()
	c, relay := newCluster(t, 1), newRelay(t)
	var log logText
	options := zkstore.Options{Connect: relay.listener.Addr().String() + c.path(""), NodeID: 1, SessionTimeout: shortSession, ConnectTimeout: time.Minute}
	log.attach(&options)
	go func() {
		_ = testkit.Poll(t.Context(), "the wait", func() bool { return log.has(waitsForExpiry) })
		relay.isDown.Store(true)
		relay.cut()
		time.Sleep(2 * shortSession) // the store gives up its own session
		c.stores[1].Close()
		relay.isDown.Store(false)
	}()
	open(t, options)
}

func TestBrokerRegistersAgainWhenItsZnodeIsDeleted(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2)
	c.createTopic("orders", 2)
	for _, id := range []int32{2, 2, 1} { // broker 1 is the controller
		before := c.registrationOf(id)
		c.must(c.other.Delete(c.path(fmt.Sprint("/brokers/ids/", id)), -1))
		testkit.Eventually(t, "a new registration", func() bool {
			controller := c.stores[max(1, c.stores[id].Image().ControllerID())].Image()
			known := controller.Broker(id)
			return known != nil && known.Epoch > before && known.Epoch == c.registrationOf(id) &&
				controller.Topic("orders").Partitions[0].Leader == 2 && !c.stores[id].ZooKeeperStatus().HasLostRegistration
		})
	}
}

func TestBrokerWhoseIDIsTakenIsUnregisteredUntilItIsFree(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	s, path := c.stores[1], c.path("/brokers/ids/1")
	data, _, err := c.other.Get(path)
	c.must(err)
	_, err = c.other.Multi(&zk.DeleteRequest{Path: path, Version: -1},
		&zk.CreateRequest{Path: path, Data: data, Acl: zk.WorldACL(zk.PermAll), Flags: zk.FlagEphemeral})
	c.must(err)
	taken := c.registrationOf(1)
	waitForImage(t, s, "a session without the controller's role", func(m *metadata.Image) bool { return m.ControllerID() == metadata.NoLeader })
	if !s.ZooKeeperStatus().HasLostRegistration || s.HasSession() || !metadata.IsStale(s) || c.registrationOf(1) != taken {
		t.Errorf("the broker counts as registered: %+v", s.ZooKeeperStatus())
	}
	c.must(c.other.Delete(path, -1))
	testkit.Eventually(t, "the return", func() bool { return !s.ZooKeeperStatus().HasLostRegistration && s.HasSession() && !metadata.IsStale(s) })
}

func TestStoppingOrWithdrawnBrokerDoesNotRegisterAgain(t *testing.T) {
	t.Parallel()
	var log logText
	c := newCluster(t, 3, log.attach)
	c.stores[2].SetStopping()
	c.must(c.other.Delete(c.path("/brokers/ids/2"), -1))
	c.stores[3].SetWithdrawn(true)
	for _, id := range []int32{2, 3} {
		s := c.stores[id]
		testkit.Eventually(t, "the loss to be noticed", func() bool { return s.ZooKeeperStatus().HasLostRegistration })
		connects := s.ZooKeeperStatus().Connects
		s.EndSession()
		testkit.Eventually(t, "a new session", func() bool { return s.ZooKeeperStatus().Connects > connects })
		s.HoldChanges()() // the session has begun when the lock is free
		if c.registrationOf(id) != 0 {
			t.Errorf("broker %d has registered again", id)
		}
	}
	if log.has("registers again") {
		t.Error("a broker has ended its session to register again")
	}
	c.stores[3].SetWithdrawn(false)
	testkit.Eventually(t, "the return", func() bool { return c.registrationOf(3) != 0 && !c.stores[3].ZooKeeperStatus().HasLostRegistration })
}

func TestStopEndsTheWaitForTheID(t *testing.T) {
	c := newCluster(t, 1)
	var log logText
	options := zkstore.Options{Connect: c.connect, NodeID: 1}
	log.attach(&options)
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		defer cancel()
		_ = testkit.Poll(ctx, "the wait", func() bool { return log.has(waitsForExpiry) })
	}()
	if _, err := zkstore.Open(ctx, options); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}
