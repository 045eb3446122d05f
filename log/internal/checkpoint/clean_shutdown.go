package checkpoint

import (
	"encoding/json"
	"path/filepath"
	"strconv"

	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// CleanShutdownName is the file that marks a data directory as shut down cleanly.
const CleanShutdownName = ".kafka_cleanshutdown"

const cleanShutdownMaxSize = 64 << 10

// ReadCleanShutdown reads the marker of a clean shutdown. epoch is the broker epoch in it, -1 if it has none: Apache Kafka
// before 3.7 leaves the file empty.
func ReadCleanShutdown(fsys vfs.FS, dir string) (clean bool, epoch int64, err error) {
	b, err := vfs.ReadFile(fsys, filepath.Join(dir, CleanShutdownName), cleanShutdownMaxSize)
	if vfs.IsNotExist(err) {
		return false, -1, nil
	} else if err != nil && !vfs.IsUnreadable(err) {
		return false, -1, err
	}
	marker := struct {
		BrokerEpoch int64 `json:"brokerEpoch"`
	}{-1}
	if json.Unmarshal(b, &marker) != nil {
		return true, -1, nil // the marker's presence alone proves a clean shutdown
	}
	return true, marker.BrokerEpoch, nil
}

// WriteCleanShutdown writes the marker as Apache Kafka 3.9 does. A broker epoch of -1 means none.
func WriteCleanShutdown(fsys vfs.FS, dir string, epoch int64) error {
	marker := `{"version":0,"brokerEpoch":` + strconv.FormatInt(epoch, 10) + `}`
	if err := vfs.WriteFile(fsys, filepath.Join(dir, CleanShutdownName), []byte(marker), true); err != nil {
		return err
	}
	return fsys.SyncDir(dir)
}
