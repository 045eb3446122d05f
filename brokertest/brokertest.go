// Package brokertest runs a real broker inside a Go test, in one line:
//
//	address := brokertest.Start(t).Address()
//
// It listens on loopback, on a port of the system's choice, keeps its data in a temporary directory, in memory where that is possible, and
// stops when the test ends. Options are Kafka configurations:
//
//	b := brokertest.Start(t, "num.partitions=3", "auto.create.topics.enable=false")
//
// The option "as=2.8" gives the broker the APIs, versions and defaults of that release of Apache Kafka, and "brokers=3" makes it the first
// broker of a cluster of three. "barnabas.apply.files=testdata/kafka.yaml" creates the topics, users, ACLs and schemas that the file
// declares; see docs/guides/apply.md.
//
// All tests of a package can share a broker that TestMain starts with [Open]. [Broker.AddRule] makes requests fail,
// [Broker.Cause] triggers events such as a leader change or a full disk, [Broker.Advance] moves the clock, and
// [Broker.Reset] gives an empty broker on the same port.
//
// The schema registry, the other HTTP listeners, S3 and mirrors take long to compile, so they need one more import:
//
//	import _ "github.com/barnabas-broker/barnabas/brokertest/full"
//
// This package brings the broker's dependencies into the application's go.mod, and can raise their versions. The module
// github.com/barnabas-broker/barnabas/testbroker has the same calls and no dependencies: it starts the program's command
// test-broker, as the packages for other languages do. See docs/guides/testing.md.
package brokertest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/loggers"
	"github.com/barnabas-broker/barnabas/internal/base/platform"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
)

// Broker is a running test broker. The brokers of a cluster share their rules, clock, events and recorded requests. The
// methods for those, as well as Reset and Close, have the same effect on whichever broker they are called.
type Broker struct {
	*cluster
	nodeHandle
	options []string
	disk    disk

	stopped atomic.Bool
	lagging atomic.Bool // leaders reject this broker's replica fetches; see ReplicasOutOfSync

	// To access the fields below, call Broker.lock or hold cluster.changing exclusively.
	mu     sync.Mutex
	config *config.Config // loaded from the options; nil if the next start has to load it
	ports  map[string]int // by listener name; a restart uses the same ports
	held   []func()       // functions that release the ports reserved while the broker is stopped
}

// nodeHandle holds the running node, and the most recent one while the broker is stopped.
type nodeHandle = inspect.Handle

// Start starts a broker that ends with the test. Each option is a Kafka configuration,
// "key=value"; one that does not exist fails the test. "as=2.8" gives the broker the APIs and versions of that release.
// "brokers=3" starts a cluster as [StartCluster] does, and returns its first broker.
//
// The broker does not wait for the disk (barnabas.durable=off): its data survives a restart, but not a power cut.
func Start(t testing.TB, options ...string) *Broker {
	t.Helper()
	return start(t, 0, options)[0]
}

// start starts a cluster of count brokers. If count is 0, the options decide how many brokers there are.
func start(t testing.TB, count int, options []string) []*Broker {
	t.Helper()
	c, err := open(t, count, options)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.close(); err != nil {
			t.Error(err)
		}
	})
	return slices.Clone(c.brokers)
}

// Open starts a broker for TestMain, which calls Close when all tests have run. Options are as for [Start]. Without a
// test to fail, the broker's methods panic on errors.
func Open(options ...string) (*Broker, error) {
	c, err := open(nil, 0, options)
	if err != nil {
		return nil, err
	}
	return c.brokers[0], nil
}

func open(t testing.TB, count int, options []string) (*cluster, error) {
	dir, err := newTempDir()
	if err != nil {
		return nil, err
	}
	c := &cluster{t: t, dir: dir}
	if err := c.open(dir.dataDir(), count, options); err != nil {
		return nil, errors.Join(err, dir.remove())
	}
	return c, nil
}

// Close stops the brokers that Open started, and removes their data.
func (b *Broker) Close() error { return b.close() }

func withDefaults(dir string, options []string) []string {
	return append([]string{
		"listeners=PLAINTEXT://127.0.0.1:0",
		"log.dirs=" + dir,
		"group.initial.rebalance.delay.ms=0",
		"group.consumer.assignment.interval.ms=0",
		"group.share.assignment.interval.ms=0",
		"group.streams.assignment.interval.ms=0",
		"barnabas.admin.listener=",
		"barnabas.undelete.window.ms=0",
	}, options...)
}

// environment returns the variables that name the files of Kerberos and JAAS. The broker gets no others: JAVA_TOOL_OPTIONS,
// for example, is meant for the application that is tested, and could stop the broker's start.
func environment() []string {
	return []string{"KRB5_CONFIG=" + os.Getenv("KRB5_CONFIG"), "KAFKA_OPTS=" + os.Getenv("KAFKA_OPTS")}
}

func (b *Broker) loadConfig() error {
	// A test broker stands in for Apache Kafka, so it has that program's defaults where ours are safer. As overrides, the values would
	// appear as settings that are not the default, which they are not on Apache Kafka.
	defaults := map[string]string{"barnabas.durable": "off", "default.replication.factor": "1", "min.insync.replicas": "1",
		"offsets.retention.minutes": "10080", "barnabas.audit.log.file": ""}
	c, err := config.Load(config.Options{Overrides: b.options, Defaults: defaults, Environ: environment(), SecureListeners: true})
	if err != nil {
		return fmt.Errorf("configuration of the broker: %w", err)
	}
	for _, note := range c.Notes() {
		if note.Kind == config.NoteUnknownKey {
			return fmt.Errorf("configuration of the broker: %s", note)
		}
	}
	b.config = c
	return nil
}

func (b *Broker) start() error {
	if b.config == nil {
		if err := b.loadConfig(); err != nil {
			return err
		}
	}
	logger, levels := b.newLogger()
	s, err := node.Open(context.Background(), node.Options{Config: b.config, Logger: logger, Loggers: levels, Intercept: b.intercept, Clock: b.clock.Load(),
		Env: env.Env{FS: &b.disk}, Ports: b.ports, NoSync: true, Extensions: inspect.Extensions})
	if err != nil {
		return fmt.Errorf("start the broker: %w", err)
	}
	if s.Broker() == nil {
		return errors.Join(errors.New("start the broker: process.roles has no broker"), s.Close(context.Background()))
	}
	inspect.SetNode(&b.nodeHandle, s)
	b.stopped.Store(false)
	return nil
}

// newLogger returns a logger for warnings in the test's log, or without a test for errors on standard error. The option
// barnabas.log.level sets another level.
func (b *Broker) newLogger() (*slog.Logger, *loggers.Registry) {
	out, level := io.Writer(os.Stderr), slog.LevelError
	if b.t != nil {
		out, level = testWriter{b.t}, slog.LevelWarn
	}
	if chosen, ok := loggers.ParseLevel(b.config.Broker().LogLevel); ok && b.config.IsSet("barnabas.log.level") {
		level = chosen
	}
	return slog.New(slog.NewTextHandler(out, &slog.HandlerOptions{Level: level})), loggers.New(min(level, slog.LevelInfo))
}

// failOnError ends the test if there is an error, or panics if there is no test.
func (b *Broker) failOnError(err error) {
	if err == nil {
		return
	}
	if b.t == nil {
		panic(err)
	}
	b.t.Helper()
	b.t.Fatal(err)
}

// Address returns host:port of a listener: the one with the given name, or the first one in the configuration. The names
// HTTP and HTTPS refer to the listeners of barnabas.http.listeners.
func (b *Broker) Address(listener ...string) string {
	if len(listener) > 0 {
		if address := inspect.Node(b).HTTPAddress(listener[0]); address != "" {
			return address
		}
	}
	for _, l := range inspect.Broker(b).Listeners() {
		if len(listener) == 0 || strings.EqualFold(l.Name, listener[0]) {
			return l.Address
		}
	}
	b.failOnError(fmt.Errorf("the broker has no listener %s", strings.Join(listener, "")))
	return ""
}

// portTimeout is how long Restart waits for a port that another process has taken while the broker was stopped.
const portTimeout = 10 * time.Second

// Restart stops the broker cleanly, if it runs, and starts it again over the same data and on
// the same ports.
func (b *Broker) Restart() {
	if b.t != nil {
		b.t.Helper()
	}
	defer b.lock()()
	b.failOnError(b.stopKeepingPorts())
	b.failOnError(b.resume())
}

// lock keeps other goroutines from stopping or starting this broker.
func (b *Broker) lock() (unlock func()) {
	b.changing.RLock()
	b.mu.Lock()
	return func() {
		b.mu.Unlock()
		b.changing.RUnlock()
	}
}

// stopKeepingPorts stops the broker, and keeps its ports for resume. That loads the configuration again, because config providers may
// have new values.
func (b *Broker) stopKeepingPorts() error {
	b.config = nil
	return b.stopKeepingPortsWith((*node.Node).Close)
}

// stopKeepingConfig is like stopKeepingPorts, for a broker whose data is removed next. It keeps the configuration, because loading that is slow.
func (b *Broker) stopKeepingConfig() error { return b.stopKeepingPortsWith((*node.Node).Discard) }

func (b *Broker) stopKeepingPortsWith(end func(*node.Node, context.Context) error) error {
	addresses := inspect.Broker(b).Addresses()
	for _, l := range inspect.Broker(b).Config().Broker().HTTPListeners {
		addresses[l.Name] = inspect.Node(b).HTTPAddress(l.Name)
	}
	if err := b.stopWith(end); err != nil {
		return err
	}
	// Reserve the ports. Otherwise another process could take one before the broker listens on it again, or a reconnecting
	// client could get it as its own ephemeral port and connect to itself.
	b.ports = map[string]int{}
	for name, address := range addresses {
		if at, err := netip.ParseAddrPort(address); err == nil {
			b.ports[name] = int(at.Port())
			if release, err := platform.HoldPort(at); err == nil {
				b.held = append(b.held, release)
			}
		}
	}
	return nil
}

// resume starts a stopped broker on the ports that stopKeepingPorts has kept. After an error it can be called again.
func (b *Broker) resume() error {
	defer b.releasePorts()
	for deadline := time.Now().Add(portTimeout); ; time.Sleep(20 * time.Millisecond) {
		err := b.start()
		if err == nil || !errors.Is(err, platform.ErrAddressInUse) || time.Now().After(deadline) {
			return err
		}
	}
}

func (b *Broker) releasePorts() {
	for _, release := range b.held {
		release()
	}
	b.held = nil
}

// AddRule adds a rule that makes requests fail, and returns the rule's id. An invalid rule fails the test.
func (b *Broker) AddRule(r Rule) int {
	if b.t != nil {
		b.t.Helper()
	}
	added, err := b.rules.add(r)
	b.failOnError(err)
	return added.ID
}

// Rules returns the rules in the order in which they were added, and how often each has applied.
func (b *Broker) Rules() []ActiveRule { return b.rules.active() }

// RemoveRules removes the rules with these ids, or all if none is given.
func (b *Broker) RemoveRules(ids ...int) {
	if len(ids) == 0 {
		b.rules.removeAll()
	}
	for _, id := range ids {
		b.rules.remove(id)
	}
}

// Stop stops the broker cleanly. A broker that is still running when the test ends is stopped automatically.
func (b *Broker) Stop() {
	defer b.lock()()
	if err := b.stop(); err != nil && b.t != nil {
		b.t.Error(err)
	} else if err != nil {
		panic(err)
	}
}

func (b *Broker) stop() error { return b.stopWith((*node.Node).Close) }

func (b *Broker) stopWith(end func(*node.Node, context.Context) error) error {
	if b.stopped.Swap(true) {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := end(inspect.Node(b), ctx); err != nil {
		return fmt.Errorf("stop the broker: %w", err)
	}
	return nil
}

// testWriter writes the broker's warnings to the test's log. It fails the test if a handler checks a permission that the API
// table does not list for that handler. Authorization tests would not notice this mistake, because the handler still denies
// the request.
type testWriter struct{ t testing.TB }

func (w testWriter) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte("a permission that its entry in the API table does not list")) {
		w.t.Errorf("broker: %s", p)
		return len(p), nil
	}
	w.t.Logf("broker: %s", p)
	return len(p), nil
}
