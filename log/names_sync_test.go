package log

import (
	"io/fs"
	"testing"
)

// hookFS calls its functions, if they are set, before it syncs a directory or opens a file.
type hookFS struct {
	*faultyFS
	beforeSyncDir func()
	beforeOpen    func(name string, flag int) error
}

func (h *hookFS) SyncDir(name string) error {
	if h.beforeSyncDir != nil {
		h.beforeSyncDir()
	}
	return h.faultyFS.SyncDir(name)
}

func (h *hookFS) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	if h.beforeOpen != nil {
		if err := h.beforeOpen(name, flag); err != nil {
			return nil, err
		}
	}
	return h.faultyFS.OpenFile(name, flag, perm)
}

// A flush raises the recovery point, below which a start does not rebuild a transaction index. So the flush must make the
// name of a new index durable, whenever another sync of the directory runs.
func TestFlushBesideSyncOfDirectoryMakesNamesDurable(t *testing.T) {
	index := "/d/t-0/" + segmentName(0, TxnIndexSuffix)
	for _, other := range []string{"has not ended", "ran just before the file was created"} {
		t.Run(other, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			fsys := &hookFS{faultyFS: newFaultyFS()}
			l := testLog(t, testManager(t, "/d", func(o *ManagerOptions) { o.FS = fsys }), nil)
			mustAppend(t, l, testBatch(t, 1, 100, 1))
			must(l.Flush())
			mustAppend(t, l, testBatch(t, 1, 100, 1))
			abort := func() { must((*activeTxnAppender)(l).AppendAbortedTxn(AbortedTxn{FirstOffset: 1, LastOffset: 1})) }
			durable := false
			flush := func() {
				fsys.beforeSyncDir, fsys.beforeOpen = nil, nil
				must(l.Flush())
				_, err := fsys.disk.Synced().Stat(index)
				durable = err == nil
			}
			if other == "has not ended" {
				abort()
				fsys.beforeSyncDir = flush
				must(l.syncBatches())
			} else {
				fsys.beforeOpen = func(name string, _ int) error {
					if _, err := fsys.Stat(index); name == index && err != nil {
						return l.syncLogDir()
					}
					return nil
				}
				abort()
				flush()
			}
			if !durable {
				t.Errorf("the recovery point is %d, and the name of the transaction index is not durable", l.recoveryPoint.Load())
			}
		})
	}
}
