//go:build nodesim

package history

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"syscall"
	"time"

	"github.com/barnabas-broker/barnabas/broker"
	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/node/extensions"
	"github.com/barnabas-broker/barnabas/internal/node/health"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// machine is a host with a disk, on which a node runs.
type machine struct {
	site  *site
	id    int32
	host  netip.Addr
	boots int
	node  *nodeProcess // the last that was started

	disk                             *crashfs.Disk
	hangsUntil, slowUntil, fullUntil time.Time
	syncsStallUntil, someStallUntil  time.Time
	accesses                         []fileAccess // the recent ones, in a history with damage
	killedAt, journalWasFull         time.Time
	filesWithWrongEpoch              []string

	// See damage_files.go.
	lostEpochs                                 []protocol.TopicPartition
	hasLostRecoveryPoints, needsRecoveryPoints bool

	isTaken    bool // by a fault that ends or pauses the process
	takenAt    time.Time
	diskFaults int       // under way
	faultEnded time.Time // the last one of the process or the disk
}

func (m *machine) String() string             { return fmt.Sprint(m.site.name, "-", m.id) }
func (m *machine) rack() string               { return fmt.Sprint("zone-", m.id%3) }
func (m *machine) address(port uint16) string { return netip.AddrPortFrom(m.host, port).String() }

// nodeProcess is one run of the program. It implements node.Extensions and node.AdminPort, through which it sees its node.
type nodeProcess struct {
	*process
	extensions.All
	stop         context.CancelFunc // as SIGTERM
	broker       *broker.Broker     // nil until it is open
	monitored    health.Monitored   // nil until the node runs
	hasFullDisks bool               // a write has failed
}

func (n *nodeProcess) Address() string              { return "" }
func (n *nodeProcess) Close() error                 { return nil }
func (n *nodeProcess) SetBroker(m health.Monitored) { n.monitored = m }

func (n *nodeProcess) Services(host node.Host) []node.Service {
	n.broker = host.Broker
	return n.All.Services(host)
}

func (n *nodeProcess) OpenBucket(objectstore.Options, string, string) (objectstore.Store, error) {
	return bucketClient{&n.world.bucket, n.process}, nil
}

func (n *nodeProcess) isReady() bool {
	return n.state == running && n.monitored != nil && n.monitored.Ready()
}

// start runs the program. It may exit by itself only for a full disk, and then starts again, as under systemd.
func (m *machine) start() {
	w := m.site.world
	w.note("START %s", m)
	settings, err := config.Load(config.Options{Overrides: m.settings(), SecureListeners: true})
	w.must(err)
	ctx, stop := context.WithCancel(context.Background())
	n := &nodeProcess{process: w.newProcess(m.String(), m.host), stop: stop}
	m.node = n
	options := node.Options{Config: settings, Extensions: n, MetricsPort: n, MemoryBytes: w.MemoryMiB << 20,
		Logger: slog.New(nodeLog{process: n.process, rates: map[string]*rate{}}),
		Env:    env.Env{Network: n.process, FS: crashfs.WithFaults(m.disk, m.beforeDiskOperation), BootID: fmt.Sprint("boot-", m.boots)}}
	n.start(func() {
		err := node.Run(ctx, options)
		swapProcess(0)
		w.note("EXIT %s: %v", m, err)
		m.kill()
		if ctx.Err() != nil {
			return
		}
		if !n.hasFullDisks {
			w.fail("%s exits: %v", m, err)
		}
		time.Sleep(5 * time.Second)
		if m.node == n && !m.isTaken {
			m.start()
		}
	})
}

func (m *machine) kill() {
	if m.node.state != killed {
		m.killedAt = time.Now()
	}
	m.node.kill()
	m.disk = m.disk.AfterKill()
}

func (m *machine) beforeDiskOperation(op crashfs.Op) error {
	defer m.noteAccess(op)
	if !op.Changes {
		return nil
	}
	w, n := m.site.world, m.node
	w.observe(event{name: string(op.Kind), process: n.process})
	if n.monitored == nil {
		w.observe(event{name: startEvent, process: n.process})
	}
	if op.Kind == crashfs.Rename && strings.Contains(op.To, "/snapshots/") {
		w.count("snapshots of Raft")
	}
	isSync := op.Kind == crashfs.Sync || op.Kind == crashfs.SyncDir || op.Kind == crashfs.SyncAll
	switch {
	case isSync && time.Now().Before(m.slowUntil):
		time.Sleep(between(50*time.Millisecond, time.Second))
	case isSync:
		time.Sleep(between(200*time.Microsecond, 3*time.Millisecond))
	case oneIn(8): // other goroutines run during a system call
		time.Sleep(between(time.Microsecond, 200*time.Microsecond))
	}
	if isSync {
		time.Sleep(time.Until(m.syncsStallUntil))
	}
	if time.Now().Before(m.someStallUntil) && oneIn(4) {
		time.Sleep(time.Until(m.someStallUntil))
	}
	time.Sleep(time.Until(m.hangsUntil))
	if op.Grows && (time.Now().Before(m.fullUntil) || m.lacksRoomForAbort(op)) {
		m.node.hasFullDisks = true
		return oneOf[error](syscall.ENOSPC, crashfs.Midway(syscall.ENOSPC))
	}
	return nil
}

// lacksRoomForAbort at times lets a disk be full for one entry of a transaction index, whose abort marker is already in the log. A disk
// that is full for seconds hardly ever fills between these two writes. Only histories with blackouts have this fault.
func (m *machine) lacksRoomForAbort(op crashfs.Op) bool {
	w := m.site.world
	isDue := w.HasBlackouts && w.hasFaults() && m.node.monitored != nil && strings.HasSuffix(op.Path, ".txnindex") && oneIn(4)
	if isDue {
		w.inject(fault{"no room for an abort", harmsNodes, func(*site) { w.note("FAULT the disk of %s is full for %s", m, op.Path) }}, m.site)
	}
	return isDue
}
