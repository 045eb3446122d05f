package segment

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"path/filepath"

	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// DamageFileName is the file in a log's directory that holds its [DamageList]. It exists only while the list has entries. Its first
// line is the list as JSON, and its second line is the CRC-32 of the first. Apache Kafka ignores the file.
const DamageFileName = "damaged-offsets"

const maxDamageFileSize = 64 << 20

func damageChecksum(line []byte) []byte { return fmt.Appendf(nil, "%08x\n", crc32.ChecksumIEEE(line)) }

// storeDamage makes list durable. The caller holds damageMu.
func (set *Set) storeDamage(list DamageList) error {
	if set.Closed.Load() {
		return datadir.ErrClosed // the directory's name may belong to another log by now
	}
	path := filepath.Join(set.Dir(), DamageFileName)
	if list.isEmpty() {
		if err := vfs.RemoveIfExists(set.FS, path); err != nil {
			return err
		}
		return set.FS.SyncDir(set.Dir())
	}
	line, err := json.Marshal(list)
	if err != nil {
		return err
	}
	return vfs.ReplaceFile(set.FS, path, bytes.Join([][]byte{line, damageChecksum(line)}, []byte("\n")))
}

// LoadDamage reads the stored list. If that file is damaged itself, it is ignored: a changed digit could otherwise let readers pass
// records that no operator has given up. Reads and the background check then find the bad batches again.
func (set *Set) LoadDamage() error {
	path := filepath.Join(set.Dir(), DamageFileName)
	content, err := vfs.ReadFile(set.FS, path, maxDamageFileSize)
	if err != nil && !vfs.IsUnreadable(err) {
		return err
	}
	var list DamageList
	line, checksum, _ := bytes.Cut(content, []byte("\n"))
	err = cmp.Or(err, errors.New("the checksum does not match"))
	if bytes.Equal(checksum, damageChecksum(line)) {
		err = json.Unmarshal(line, &list)
	}
	if err != nil {
		set.Logger.Warn("the list of damaged offsets cannot be read, and is ignored", "partition", set.Partition, "file", path, "err", err)
		return nil
	}
	for i := range list.Damaged {
		d := &list.Damaged[i]
		d.Partition, d.File = set.Partition, filepath.Join(set.Dir(), filepath.Base(d.File)) // the directory may have been moved
	}
	set.setDamage(list)
	return nil
}
