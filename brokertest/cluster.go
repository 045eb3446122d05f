package brokertest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/clock"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
)

// awaitTimeout is how long a test waits until its brokers know of each other's changes. Only a broken cluster reaches it.
const awaitTimeout = 2 * time.Minute

// cluster is the state that the brokers of a test share. A single broker has one too.
type cluster struct {
	// Constant after open.
	t       testing.TB // nil if the cluster was started by Open
	dir     *tempDir   // removed by close
	brokers []*Broker
	release *apacheRelease // the Kafka release whose API versions are offered; nil for our own

	rules    rules
	recorder requestRecorder
	clock    atomic.Pointer[clock.Clock] // Reset replaces it

	// changing is held exclusively during a reset, an event or a clock advance. Stop and Restart take only the read lock,
	// because the brokers of a cluster wait for each other when they start and so must be able to start concurrently.
	changing sync.RWMutex
}

// maxBrokers is the limit for the option "brokers". Every broker is a voter.
const maxBrokers = 9

// StartCluster starts a cluster of brokers with the ids 1 to count, and returns when all of them serve clients and know each
// other. Options are as for [Start], but a relative path in log.dirs is resolved against each broker's own directory. Topics
// get one replica on each broker, three at most.
func StartCluster(t testing.TB, count int, options ...string) []*Broker {
	t.Helper()
	return start(t, count, options)
}

// Brokers returns all brokers of the cluster in the order of their ids, also those that are stopped.
func (b *Broker) Brokers() []*Broker { return slices.Clone(b.brokers) }

// Addresses returns host:port of each broker, for clients that take a list, such as kgo.SeedBrokers(b.Addresses()...).
func (b *Broker) Addresses() []string {
	var addresses []string
	for _, each := range b.brokers {
		addresses = append(addresses, each.Address())
	}
	return addresses
}

// Bootstrap returns the addresses of all brokers as one string with commas, for the setting bootstrap.servers.
func (b *Broker) Bootstrap() string { return strings.Join(b.Addresses(), ",") }

// open starts count brokers with their data below dir. If count is 0, the options decide how many brokers there are.
func (c *cluster) open(dir string, count int, options []string) (err error) {
	if c.release, options, err = expandReleaseOption(options); err != nil {
		return err
	}
	if i := slices.IndexFunc(options, func(o string) bool { return strings.HasPrefix(o, "brokers=") }); i >= 0 && count == 0 {
		n, err := strconv.Atoi(strings.TrimPrefix(options[i], "brokers="))
		if err != nil || n < 1 || n > maxBrokers {
			return fmt.Errorf("%s: the number of brokers must be 1 to %d", options[i], maxBrokers)
		}
		options = slices.Delete(slices.Clone(options), i, i+1)
		if n > 1 {
			count = n
		}
	}
	all := [][]string{withDefaults(dir, options)}
	if count > 0 {
		if all, err = clusterOptions(dir, count, options); err != nil {
			return err
		}
	}
	for _, options := range all {
		b := &Broker{cluster: c, options: options}
		b.stopped.Store(true)
		c.brokers = append(c.brokers, b)
	}
	c.clock.Store(new(clock.Clock))
	if err := c.startAll((*Broker).start); err != nil {
		return errors.Join(err, c.forEachBroker((*Broker).stop))
	}
	return nil
}

// clusterOptions returns the options of each broker of a cluster, and creates its directory below dir.
func clusterOptions(dir string, count int, options []string) ([][]string, error) {
	// Every broker must know the ports of all voters before the first one starts. So free ports are bound first, and
	// released right before the start. Other processes are unlikely to take them, because the loopback address is chosen at
	// random. Only Linux makes all of 127.0.0.0/8 available by default.
	host := "127.0.0.1"
	if runtime.GOOS == "linux" {
		host = fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(254), rand.IntN(256), 1+rand.IntN(254))
	}
	var voters, listeners []string
	for id := range count {
		l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
		if err != nil {
			return nil, err
		}
		defer l.Close()
		voters = append(voters, fmt.Sprintf("%d@%s", id+1, l.Addr()))
		listeners = append(listeners, fmt.Sprintf("listeners=PLAINTEXT://%s:0,CONTROLLER://%s", host, l.Addr()))
	}
	replicas := min(count, 3)
	common := append([]string{
		"process.roles=broker,controller", "controller.listener.names=CONTROLLER", "controller.quorum.voters=" + strings.Join(voters, ","),
		fmt.Sprintf("default.replication.factor=%d", replicas), fmt.Sprintf("offsets.topic.replication.factor=%d", replicas),
		fmt.Sprintf("transaction.state.log.replication.factor=%d", replicas), fmt.Sprintf("share.coordinator.state.topic.replication.factor=%d", replicas),
		fmt.Sprintf("min.insync.replicas=%d", max(1, replicas-1)), "barnabas.cluster.secret=the secret of the cluster of a test",
	}, options...)
	var all [][]string
	for id := range count {
		dir := filepath.Join(dir, strconv.Itoa(id+1))
		if err := os.Mkdir(dir, 0o700); err != nil {
			return nil, err
		}
		own := append([]string{fmt.Sprintf("node.id=%d", id+1), listeners[id]}, common...)
		all = append(all, withDefaults(dir, resolveLogDirs(dir, own)))
	}
	return all, nil
}

// forEachBroker calls f for all brokers at the same time.
func (c *cluster) forEachBroker(f func(*Broker) error) error {
	if len(c.brokers) == 1 {
		return f(c.brokers[0]) // call directly, which is faster than growing the stack of a new goroutine
	}
	errs := make([]error, len(c.brokers))
	var wg sync.WaitGroup
	for i, b := range c.brokers {
		wg.Go(func() { errs[i] = f(b) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// startAll starts all brokers, each of which waits for the others.
func (c *cluster) startAll(start func(*Broker) error) error {
	if err := c.forEachBroker(start); err != nil {
		return err
	}
	if len(c.brokers) == 1 {
		// Nearly every test has a producer, whose first record would wait for this. A controller outside this cluster may not know
		// the broker yet.
		ctx := context.Background()
		return retryUntilOK(ctx, func() error { return inspect.Broker(c.brokers[0]).Parts().ReserveProducerIDs(ctx) })
	}
	// A broker starts serving as soon as it knows of its own registration. Wait until it knows the other brokers too, or a
	// client could get an incomplete list of brokers.
	if err := c.awaitRunning(context.Background()); err != nil {
		return err
	}
	// The brokers of a cluster apply barnabas.apply.files in the background, but a test needs the result now.
	ctx, cancel := context.WithTimeout(context.Background(), awaitTimeout)
	defer cancel()
	if err := inspect.Node(c.brokers[0]).CreateInitialEntries(ctx); err != nil {
		return err
	}
	return awaitMetadata(ctx, c.runningBrokers())
}

// runningBrokers returns the brokers that are not stopped.
func (c *cluster) runningBrokers() []*Broker {
	return slices.DeleteFunc(slices.Clone(c.brokers), func(b *Broker) bool { return b.stopped.Load() })
}

// awaitRunning waits until each running broker knows which brokers run.
func (c *cluster) awaitRunning(ctx context.Context) error {
	return retryUntilOK(ctx, func() error {
		for _, b := range c.runningBrokers() {
			for _, other := range c.brokers {
				if inspect.Store(b).Image().IsAlive(other.id()) == other.stopped.Load() {
					return fmt.Errorf("broker %d does not know whether broker %d runs", b.id(), other.id())
				}
			}
		}
		return nil
	})
}

func (b *Broker) id() int32 { return inspect.Broker(b).NodeID }

func (c *cluster) close() error {
	c.changing.Lock()
	defer c.changing.Unlock()
	var errs []error
	for _, b := range slices.Backward(c.brokers) {
		errs = append(errs, b.stop())
		b.releasePorts()
	}
	return errors.Join(append(errs, c.dir.remove())...)
}

// AwaitMetadata waits until each of these brokers has the newest metadata that any of them has now. When a client makes a
// change at one broker, such as creating a topic, the other brokers may learn of it shortly after the client gets its
// response. Call AwaitMetadata before sending a request to a particular broker after such a change.
func AwaitMetadata(t testing.TB, brokers ...*Broker) {
	t.Helper()
	if err := awaitMetadata(context.Background(), brokers); err != nil {
		t.Fatal(err)
	}
}

func awaitMetadata(ctx context.Context, brokers []*Broker) error {
	newest := int64(0)
	for _, b := range brokers {
		newest = max(newest, inspect.Store(b).Image().Version())
	}
	return retryUntilOK(ctx, func() error {
		if slices.ContainsFunc(brokers, func(b *Broker) bool { return inspect.Store(b).Image().Version() < newest }) {
			return errors.New("not all brokers have the newest metadata")
		}
		return nil
	})
}

// retryUntilOK calls f until it returns nil. After awaitTimeout, or when ctx ends, it returns errNotReached with f's error.
func retryUntilOK(ctx context.Context, f func() error) error {
	deadline := time.Now().Add(awaitTimeout)
	for pause := time.Millisecond; ; pause = min(pause+time.Millisecond/2, conditionInterval) {
		err := f()
		if err == nil {
			return nil
		}
		if ctx.Err() != nil || time.Now().After(deadline) {
			return fmt.Errorf("%w: %w", errNotReached, err)
		}
		time.Sleep(pause)
	}
}

// resolveLogDirs returns the options with each relative path in log.dirs resolved against dir.
func resolveLogDirs(dir string, options []string) []string {
	for i, option := range options {
		if paths, ok := strings.CutPrefix(option, "log.dirs="); ok {
			all := strings.Split(paths, ",")
			for j, path := range all {
				if !filepath.IsAbs(path) {
					all[j] = filepath.Join(dir, path)
				}
			}
			options[i] = "log.dirs=" + strings.Join(all, ",")
		}
	}
	return options
}
