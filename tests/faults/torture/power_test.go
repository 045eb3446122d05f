//go:build peers

package torture

import (
	"errors"
	"fmt"
	"math/rand"
	"os"
	"time"

	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// powerCut is the kind of the cases in which the broker's machine loses power.
const powerCut = "power cut during"

// mountDisk moves the case to a file system that can lose power.
func (c *systemCase) mountDisk() (unmount func(), err error) {
	at := c.dir
	c.disk, err = cluster.MountDisk(at)
	unmount = func() {
		if c.disk != nil {
			c.disk.Unmount()
		}
		os.Remove(at + ".ext4")
	}
	if err != nil {
		unmount()
		os.RemoveAll(at)
		return nil, errNotHere
	}
	c.dir = c.disk.Dir
	return unmount, nil
}

// cutPower cuts the power while the broker changes its logs' files, and brings the disk back.
func (c *systemCase) cutPower(random *rand.Rand) (err error) {
	if err := c.disk.Sync(); err != nil { // the copy of the scene
		return err
	}
	if c.client, err = dial(c.broker.Addr); err != nil {
		return err
	}
	defer c.client.Close()
	if err := c.appendToAll(1); err != nil {
		return err
	}
	after := time.Duration(random.Intn(1500)) * time.Millisecond
	c.note = fmt.Sprint("after ", after)
	kill := time.AfterFunc(after, c.broker.Kill)
	if err := c.operate(random); kill.Stop() && err != nil {
		return err
	}
	c.broker.Kill()
	if c.rejected != "" {
		return fmt.Errorf("before the power cut: %s", c.rejected)
	}
	if panicked.MatchString(c.log()) { // the power cut takes the end of the log
		return errors.New("the broker panicked")
	}
	if random.Intn(2) == 0 {
		c.note += ", with half of the files synced"
		err = c.disk.SyncSome(random)
	}
	return errors.Join(err, c.disk.Cut(), c.disk.Repair())
}
