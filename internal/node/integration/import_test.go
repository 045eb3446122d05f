package integration

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/kraftimport"
	"github.com/barnabas-broker/barnabas/metadata/raftstore"
	"github.com/barnabas-broker/barnabas/protocol"
)

// apacheDir is the data directory of a single node of Apache Kafka.
type apacheDir struct {
	t                *testing.T
	path, log, store string
}

func newApacheDir(t *testing.T) apacheDir {
	dir := t.TempDir()
	d := apacheDir{t, dir, filepath.Join(dir, kraftimport.DirName), filepath.Join(dir, raftstore.DirName)}
	d.resetLog()
	return d
}

func (d apacheDir) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

// resetLog puts the metadata log back as Apache Kafka has left it.
func (d apacheDir) resetLog() {
	d.must(os.RemoveAll(d.log))
	d.must(os.CopyFS(d.log, os.DirFS("../../../metadata/kraftimport/testdata/3.9.2")))
	d.must(os.WriteFile(filepath.Join(d.log, "quorum-state"), []byte(`{"currentVoters":[{"voterId":1}],"data_version":0}`), 0o644))
}

// start starts a node with --import, and stops it.
func (d apacheDir) start(more ...string) error {
	c, err := config.Load(config.Options{Overrides: append(settingsForApachesData(d.path), more...)})
	d.must(err)
	s, err := node.Open(d.t.Context(), node.Options{Config: c, Import: true, NoSync: true})
	if err == nil {
		d.must(s.Close(context.Background()))
	}
	return err
}

func (d apacheDir) hasStore() bool { return raftstore.Exists(env.OS{}, d.store) }

func (d apacheDir) locksOutApache() bool {
	state, err := os.ReadFile(filepath.Join(d.log, "quorum-state"))
	d.must(err)
	return strings.Contains(string(state), `"data_version":1000`)
}

// importWithoutOrigin creates the store that an earlier version made on a single node. The broker epochs in it are lower by behind than
// those in the log, as they are when Apache Kafka has run again.
func (d apacheDir) importWithoutOrigin(behind int64) {
	m, err := kraftimport.Read(os.DirFS(d.log))
	d.must(err)
	for _, r := range m.Records {
		if b, ok := r.(*metadata.BrokerRecord); ok {
			b.Epoch -= behind
		}
	}
	initial := func() ([]metadata.Record, error) { return m.Records, nil }
	store, err := raftstore.Open(d.t.Context(), raftstore.Options{Dir: d.store, NodeID: 1, DirectoryID: protocol.NewUUID(), NoSync: true, Initial: initial})
	d.must(err)
	d.must(store.Close())
}

func isOvertaken(err error) bool {
	return err != nil && strings.Contains(err.Error(), "a controller of Apache Kafka has run")
}

func TestImportIsCheckedFirstAndNeverOutdated(t *testing.T) {
	d := newApacheDir(t)
	if err := d.start("authorizer.class.name="); err == nil || d.hasStore() {
		t.Fatalf("without an authorizer: stored %v, %v", d.hasStore(), err)
	}
	d.must(d.start())
	if !d.locksOutApache() {
		t.Error("Apache Kafka can start again")
	}
	// Apache Kafka runs all the same, and writes a checkpoint in a later epoch.
	d.resetLog()
	checkpoints, _ := filepath.Glob(filepath.Join(d.log, "*.checkpoint"))
	d.must(os.Link(checkpoints[0], filepath.Join(d.log, "00000000000001000000-0000000099.checkpoint")))
	if err := d.start(); !isOvertaken(err) {
		t.Fatalf("after Apache Kafka has run again: %v", err)
	}
	// The error says how to import again.
	path := filepath.Join(d.path, "meta.properties")
	properties, err := os.ReadFile(path)
	d.must(errors.Join(err, os.RemoveAll(d.store)))
	d.must(os.WriteFile(path, []byte(strings.Replace(string(properties), "barnabas.metadata.dir", "#", 1)), 0o644))
	d.must(d.start())
}

func TestImportOfAnEarlierVersionStartsUnlessItIsOutdated(t *testing.T) {
	outdated := newApacheDir(t)
	outdated.importWithoutOrigin(1)
	if err := outdated.start(); !isOvertaken(err) || outdated.locksOutApache() {
		t.Errorf("after Apache Kafka has run again: locked out %v, %v", outdated.locksOutApache(), err)
	}
	current := newApacheDir(t)
	current.importWithoutOrigin(0)
	for range 2 { // the second time, the store has served, and has a registration of its own
		current.resetLog()
		current.must(current.start())
		if !current.locksOutApache() {
			t.Error("Apache Kafka can start again")
		}
	}
}

func TestFailedStartDoesNotLockOutApacheKafka(t *testing.T) {
	d := newApacheDir(t)
	socket, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	d.must(err)
	defer socket.Close()
	inUse := "listeners=PLAINTEXT://" + socket.Addr().String()
	if err := d.start(inUse); err == nil || d.hasStore() || d.locksOutApache() {
		t.Errorf("before the import: stored %v, locked out %v, %v", d.hasStore(), d.locksOutApache(), err)
	}
	// The broker can also fail to open when the store exists.
	d.must(d.start())
	d.resetLog()
	if err := d.start(inUse); err == nil || d.locksOutApache() {
		t.Errorf("after the import: locked out %v, %v", d.locksOutApache(), err)
	}
}
