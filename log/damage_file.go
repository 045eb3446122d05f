package log

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"path/filepath"

	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// damageFileName is the file in a log's directory that holds its [damageList]. It exists only while the list has entries. Its first
// line is the list as JSON, and its second line is the CRC-32 of the first. Apache Kafka ignores the file.
const damageFileName = "damaged-offsets"

const maxDamageFileSize = 64 << 20

func damageChecksum(line []byte) []byte { return fmt.Appendf(nil, "%08x\n", crc32.ChecksumIEEE(line)) }

// storeDamage makes list durable. The caller holds damageMu.
func (l *Log) storeDamage(list damageList) error {
	if l.closed.Load() {
		return ErrClosed // the directory's name may belong to another log by now
	}
	path := filepath.Join(l.Dir(), damageFileName)
	if list.isEmpty() {
		if err := removeIfExists(l.fs(), path); err != nil {
			return err
		}
		return l.fs().SyncDir(l.Dir())
	}
	line, err := json.Marshal(list)
	if err != nil {
		return err
	}
	return vfs.ReplaceFile(l.fs(), path, bytes.Join([][]byte{line, damageChecksum(line)}, []byte("\n")))
}

// loadDamage reads the stored list. If that file is damaged itself, it is ignored: a changed digit could otherwise let readers pass
// records that no operator has given up. Reads and the background check then find the bad batches again.
func (l *Log) loadDamage() error {
	path := filepath.Join(l.Dir(), damageFileName)
	content, err := vfs.ReadFile(l.fs(), path, maxDamageFileSize)
	if err != nil && !vfs.IsUnreadable(err) {
		return err
	}
	var list damageList
	line, checksum, _ := bytes.Cut(content, []byte("\n"))
	err = cmp.Or(err, errors.New("the checksum does not match"))
	if bytes.Equal(checksum, damageChecksum(line)) {
		err = json.Unmarshal(line, &list)
	}
	if err != nil {
		l.manager.opts.Logger.Warn("the list of damaged offsets cannot be read, and is ignored", "partition", l.partition, "file", path, "err", err)
		return nil
	}
	for i := range list.Damaged {
		d := &list.Damaged[i]
		d.Partition, d.File = l.partition, filepath.Join(l.Dir(), filepath.Base(d.File)) // the directory may have been moved
	}
	l.setDamage(list)
	return nil
}
