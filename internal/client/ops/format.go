package ops

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
)

// FormatIDs formats ids for a message: "1,2", or "-" if there are none.
func FormatIDs(ids []int32) string { return cmp.Or(JoinIDs(ids, ","), "-") }

// JoinIDs puts a separator between ids.
func JoinIDs(ids []int32, separator string) string {
	texts := make([]string, len(ids))
	for i, id := range ids {
		texts[i] = strconv.Itoa(int(id))
	}
	return strings.Join(texts, separator)
}

// FormatSize formats a number of bytes for a message, as in "1.5 GiB". A negative number means unknown, and yields "-".
func FormatSize(n int64) string {
	if n < 0 {
		return "-"
	}
	if n < 1024 {
		return strconv.FormatInt(n, 10) + " B"
	}
	value, unit := float64(n), 0
	for value >= 1024 && unit < 5 {
		value /= 1024
		unit++
	}
	return strconv.FormatFloat(value, 'f', 1, 64) + " " + "KMGTP"[unit-1:unit] + "iB"
}

// PartitionTally counts the partitions that share a problem, and keeps the first one to name in a message.
type PartitionTally struct {
	Count int
	first *Partition
}

// TallyOf returns the tally of count partitions, of which the given one is the first.
func TallyOf(count int, topic string, partition int32) PartitionTally {
	return PartitionTally{Count: count, first: &Partition{Topic: topic, Partition: partition}}
}

// Add counts a partition.
func (t *PartitionTally) Add(p *Partition) {
	t.Count++
	if t.first == nil {
		t.first = p
	}
}

// AppendLine appends a line that names the problem and the partitions, if there are any.
func (t *PartitionTally) AppendLine(lines []string, problem string) []string {
	switch t.Count {
	case 0:
		return lines
	case 1:
		return append(lines, fmt.Sprintf("%s: %s-%d", problem, t.first.Topic, t.first.Partition))
	}
	return append(lines, fmt.Sprintf("%s: %s-%d and %d more", problem, t.first.Topic, t.first.Partition, t.Count-1))
}

// FormatCount formats a number with a noun in singular or plural: "1 partition", "2 partitions".
func FormatCount(n int, what string) string { return strconv.Itoa(n) + " " + Plural(n, what) }

// Plural returns noun if n is 1, and otherwise noun with an s.
func Plural(n int, noun string) string {
	if n == 1 {
		return noun
	}
	return noun + "s"
}
