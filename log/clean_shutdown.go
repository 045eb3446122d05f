package log

import (
	"encoding/json"
	"path/filepath"
	"strconv"
)

const cleanShutdownMaxSize = 64 << 10

// readCleanShutdown reads the marker of a clean shutdown. epoch is the broker epoch in it, -1 if it has none: Apache Kafka
// before 3.7 leaves the file empty.
func readCleanShutdown(fsys FS, dir string) (clean bool, epoch int64, err error) {
	path := filepath.Join(dir, cleanShutdownName)
	if _, err := fsys.Stat(path); isNotExist(err) {
		return false, -1, nil
	} else if err != nil {
		return false, -1, err
	}
	b, err := readFile(fsys, path, cleanShutdownMaxSize)
	if err != nil {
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

// writeCleanShutdown writes the marker as Apache Kafka 3.9 does. A broker epoch of -1 means none.
func writeCleanShutdown(fsys FS, dir string, epoch int64) error {
	marker := `{"version":0,"brokerEpoch":` + strconv.FormatInt(epoch, 10) + `}`
	if err := writeWholeFile(fsys, filepath.Join(dir, cleanShutdownName), []byte(marker), true); err != nil {
		return err
	}
	return fsys.SyncDir(dir)
}
