package datadir

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/protocol"
)

// LockName is the file that a broker locks in each data directory, as Apache Kafka does.
const LockName = ".lock"

// The checkpoint files of a data directory.
const (
	RecoveryPointCheckpointName = "recovery-point-offset-checkpoint" // everything below these offsets is synced
	HighWatermarkCheckpointName = "replication-offset-checkpoint"    // high watermarks
	LogStartCheckpointName      = "log-start-offset-checkpoint"      // log start offsets raised by DeleteRecords
	CleanerOffsetCheckpointName = "cleaner-offset-checkpoint"        // how far each log has been compacted
)

// Name suffixes of log directories that are not in service.
const (
	DeleteSuffix = "-delete"
	FutureSuffix = "-future"
	StraySuffix  = "-stray"
)

// ParseLogDirName parses the name of a log's directory. The name is topic-partition, optionally followed by a dot, a
// unique id, and -delete, -future or -stray.
func ParseLogDirName(name string) (tp protocol.TopicPartition, suffix string, ok bool) {
	for _, s := range []string{DeleteSuffix, FutureSuffix, StraySuffix} {
		if strings.HasSuffix(name, s) {
			// A name with such a suffix must contain a dot. An ordinary log's name never gets here, because it ends in a
			// partition number.
			dot := strings.LastIndexByte(name, '.')
			if dot < 0 {
				return tp, "", false
			}
			name, suffix = name[:dot], s
			break
		}
	}
	dash := strings.LastIndexByte(name, '-')
	if dash <= 0 {
		return tp, "", false
	}
	partition, err := strconv.ParseInt(name[dash+1:], 10, 32)
	if err != nil || partition < 0 {
		return tp, "", false
	}
	return protocol.TopicPartition{Topic: name[:dash], Partition: int32(partition)}, suffix, true
}

// SuffixedName returns the directory name for a log that is not current: topic-partition, a dot, a unique id and the suffix.
func SuffixedName(tp protocol.TopicPartition, suffix string) string {
	id := protocol.NewUUID()
	return LogDirName(tp, fmt.Sprintf("%x%s", id[:], suffix))
}

// LogDirName returns topic-partition, a dot and rest. The topic is shortened if necessary to keep the name within 255 characters.
func LogDirName(tp protocol.TopicPartition, rest string) string {
	end := fmt.Sprintf("-%d.%s", tp.Partition, rest)
	return tp.Topic[:min(len(tp.Topic), 255-len(end))] + end
}

// ComparePartitions orders partitions by topic and number.
func ComparePartitions(a, b protocol.TopicPartition) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
}
