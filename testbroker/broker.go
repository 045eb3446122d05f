package testbroker

import (
	"fmt"
	"os"
	"sort"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// Broker is a running test broker. The brokers of a cluster share their rules, clock, events and recorded requests. The
// methods for those, as well as Reset and Close, have the same effect on whichever broker they are called. Several goroutines
// may use a Broker.
type Broker struct {
	*cluster
	id      int32
	address string // of the first listener
}

// cluster is the state that the brokers of a test share. A single broker has one too.
type cluster struct {
	// Constant after open.
	t       testing.TB // nil if the cluster was started by Open
	process *process
	brokers []*Broker // in the order of their ids

	recordedSince atomic.Pointer[time.Time] // the last call of RecordRequests; nil if there was none
}

// Start starts a broker that ends with the test. Each option is a Kafka configuration, "key=value"; one that does not exist
// fails the test. "as=2.8" gives the broker the APIs and versions of that release. "brokers=3" starts a cluster as
// [StartCluster] does, and returns its first broker.
//
// If the test fails, it prints the broker's log and the requests of its clients.
func Start(t testing.TB, options ...string) *Broker {
	t.Helper()
	log := &logTail{}
	printLogBeforeTimeout(t, log)
	c, err := open(t, append([]string{"barnabas.log.level=INFO"}, options...), log)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		t.Helper()
		if hasFailed(t) {
			c.printRequests(t, time.Time{})
		}
		if err := c.process.stop(); err != nil {
			t.Error(err)
		}
		if hasFailed(t) {
			t.Logf("Log of the broker:\n%s", log)
		}
	})
	return c.brokers[0]
}

// StartCluster starts a cluster of brokers with the ids 1 to count, and returns when all of them serve clients and know each
// other. Options are as for [Start]. Topics get one replica on each broker, three at most.
func StartCluster(t testing.TB, count int, options ...string) []*Broker {
	t.Helper()
	return Start(t, append([]string{"brokers=" + strconv.Itoa(count)}, options...)...).Brokers()
}

// Open starts a broker for TestMain, which calls Close when all tests have run. Options are as for [Start]. Without a test to
// fail, the broker's methods panic on errors. The broker logs its warnings and errors to standard error, which go test shows if
// a test of the package fails.
func Open(options ...string) (*Broker, error) {
	c, err := open(nil, append([]string{"barnabas.log.level=WARN"}, options...), &logTail{echo: os.Stderr})
	if err != nil {
		return nil, err
	}
	return c.brokers[0], nil
}

func open(t testing.TB, options []string, log *logTail) (*cluster, error) {
	p, err := startProcess(options, log)
	if err != nil {
		return nil, err
	}
	c := &cluster{t: t, process: p}
	for id, address := range p.ready.Brokers {
		c.brokers = append(c.brokers, &Broker{cluster: c, id: id, address: address})
	}
	sort.Slice(c.brokers, func(i, j int) bool { return c.brokers[i].id < c.brokers[j].id })
	return c, nil
}

// Close stops the brokers that Open started, and removes their data.
func (b *Broker) Close() error { return b.process.stop() }

// Address returns host:port of a listener: the one with the given name, or the first one in the configuration. The names
// HTTP and HTTPS refer to the listeners of barnabas.http.listeners. In a cluster, only the first broker reports more than its
// first listener.
func (b *Broker) Address(listener ...string) string {
	b.test().Helper()
	if len(listener) == 0 {
		return b.address
	}
	first := b.brokers[0]
	for name, address := range b.process.ready.Listeners {
		switch {
		case !strings.EqualFold(name, listener[0]):
		case address == first.address: // the first listener has the same name on all brokers
			return b.address
		case b == first:
			return address
		default:
			b.failOnError(fmt.Errorf("only the first broker reports the address of its listener %s", name))
		}
	}
	b.failOnError(fmt.Errorf("the broker has no listener %s", listener[0]))
	return ""
}

// Brokers returns all brokers of the cluster in the order of their ids, also those that are stopped.
func (b *Broker) Brokers() []*Broker { return append([]*Broker(nil), b.brokers...) }

// Addresses returns host:port of each broker, for clients that take a list, such as kgo.SeedBrokers(b.Addresses()...).
func (b *Broker) Addresses() []string {
	var addresses []string
	for _, each := range b.brokers {
		addresses = append(addresses, each.address)
	}
	return addresses
}

// Bootstrap returns the addresses of all brokers as one string with commas, for the setting bootstrap.servers.
func (b *Broker) Bootstrap() string { return strings.Join(b.Addresses(), ",") }

// Reset replaces the brokers by empty ones on the same ports: without topics, groups, dynamic settings, rules and the
// effects of events, and with the system's time. Clients lose their connections and have to connect again.
func (b *Broker) Reset() {
	b.test().Helper()
	b.failOnError(b.call("POST", "/reset", nil, nil))
}

// reporter is the part of a test that a broker's methods report their errors to.
type reporter interface {
	Helper()
	Fatal(args ...any)
}

// noTest is the reporter of a broker that Open has started.
type noTest struct{}

// Helper does nothing.
func (noTest) Helper() {}

// Fatal panics with the error.
func (noTest) Fatal(args ...any) { panic(args[0]) }

func (c *cluster) test() reporter {
	if c.t == nil {
		return noTest{}
	}
	return c.t
}

// failOnError ends the test if there is an error, or panics if there is no test.
func (c *cluster) failOnError(err error) {
	if err != nil {
		c.test().Helper()
		c.test().Fatal(err)
	}
}
