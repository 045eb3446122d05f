package node

import (
	"math"
	"os"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata/raftstore"
)

// diskWithDamaged returns a disk whose directory /d has one file, which is unreadable or empty.
func diskWithDamaged(t *testing.T, name string, isUnreadable bool) *crashfs.Disk {
	disk := crashfs.New(0, "/d")
	f, err := disk.OpenFile("/d/"+name, os.O_RDWR|os.O_CREATE, 0o600)
	if err == nil && isUnreadable {
		_, err = f.WriteAt([]byte("1\n"), 0)
	}
	if err == nil && isUnreadable {
		err = disk.MakeUnreadable("/d/"+name, 0, 1)
	}
	if err != nil {
		t.Fatal(err)
	}
	return disk
}

func TestDamagedFileOfTheMetadataNamesItsRecovery(t *testing.T) {
	for _, c := range []struct {
		name, recovery string
		read           func(env.FS) error
	}{
		{initialUsersName, "format it again", func(fsys env.FS) error { _, err := initialUsers(fsys, "/d"); return err }},
		{followedName, "Copy it from another broker", func(fsys env.FS) error { _, _, err := loadFollowedPosition(fsys, "/d"); return err }},
		{zooKeeperSnapshotName, "migrate copy", func(fsys env.FS) error { _, err := readZooKeeperSnapshot(fsys, []string{"/d"}); return err }},
	} {
		for _, isUnreadable := range []bool{false, true} {
			if err := c.read(diskWithDamaged(t, c.name, isUnreadable)); err == nil || !strings.Contains(err.Error(), c.recovery) {
				t.Errorf("%s, unreadable %t: %v", c.name, isUnreadable, err)
			}
		}
	}
	if _, err := log.ReadMetaProperties(diskWithDamaged(t, log.MetaPropertiesName, true), "/d"); err == nil || !strings.Contains(err.Error(), "node.id") {
		t.Errorf("an unreadable meta.properties: %v", err)
	}
	// Without the votes of a committed move, the copy is not needed.
	if err := addFounders(&raftstore.Options{FS: diskWithDamaged(t, frozenCopyName, true)}, "/d"); !os.IsNotExist(err) {
		t.Errorf("an unreadable copy of an aborted move: %v", err)
	}
}

func TestDamagedDirCountMakesTheBrokerLookForLostLogs(t *testing.T) {
	for _, isUnreadable := range []bool{false, true} {
		n := &Node{opts: Options{Env: env.Env{FS: diskWithDamaged(t, dirCountName, isUnreadable)}}}
		if damaged, absent := n.storedDirCount("/d"), n.storedDirCount("/other"); damaged != math.MaxInt || absent != 1 {
			t.Errorf("unreadable %t: the count is %d, and %d without a file", isUnreadable, damaged, absent)
		}
	}
}
