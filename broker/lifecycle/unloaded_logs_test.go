package lifecycle

import (
	"log/slog"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

// After a crash of all brokers, the longest log leads. One that cannot be recovered on a full disk may be the only complete one.
func TestLogThatAFullDiskKeepsOfflineIsNotReportedAsGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the load waits before it repeats
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		n, _ := nodeAmong(t, nil, nil)
		start := func(disk log.FS) {
			m, err := log.OpenManager(t.Context(), log.ManagerOptions{Dirs: []string{"/data"}, FS: disk, BootID: "1", NoBackground: true,
				Logger: slog.New(slog.DiscardHandler)})
			must(err)
			n.opts.Logs = m
		}
		disk := crashfs.New(crashfs.PerMount)
		start(disk)
		l, err := n.opts.Logs.Create(protocol.TopicPartition{Topic: "orders"}, protocol.UUID{1}, nil, "")
		must(err)
		must(l.BecomeFollower(0))
		batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{}, protocol.Record{})
		must(err)
		_, err = l.AppendAsFollower(batch, 0)
		must(err)
		before := describeLog(l)

		start(crashfs.WithFaults(disk.AfterKill(), func(op crashfs.Op) error {
			if op.Grows && strings.Contains(op.Path, "orders-0") {
				return syscall.ENOSPC
			}
			return nil
		}))
		if got := n.replicaLogs(); len(got) != 1 || got[0].TopicID != before.TopicID || got[0].End.Compare(before.End) <= 0 {
			t.Errorf("the registration has %+v, and the log is %+v", got, before)
		}
	})
}
