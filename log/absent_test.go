package log

import (
	"os"
	"testing"
)

// The high watermark checkpoint shows the next start which partitions had records. One that was deleted must not stay in
// it, or a topic of the same name that is created while the broker is down would seem to have lost its records.
func TestDeletedPartitionIsNotAbsent(t *testing.T) {
	for _, noted := range []bool{false, true} { // killed before and after the checkpoint is written again
		dir := t.TempDir()
		m := testManager(t, dir, nil)
		l := testLog(t, m, nil)
		mustAppend(t, l, testBatch(t, 1, 100, 1))
		l.setHighWatermark(1)
		m.RunWatermarkCheckpoint()
		if err := m.Delete(testPartition); err != nil {
			t.Fatal(err)
		}
		if noted {
			m.RunWatermarkCheckpoint()
			for _, x := range m.dirs[0].deletions.waiting {
				os.RemoveAll(x.log.Dir())
			}
		}
		kill(m)
		if err := testManager(t, dir, nil).CheckAbsent(testPartition); err != nil {
			t.Errorf("noted=%v: %v", noted, err)
		}
	}
}
