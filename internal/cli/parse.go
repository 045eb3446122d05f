package cli

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// splitList splits s at commas, trims the items, and drops empty ones.
func splitList(s string) []string {
	var list []string
	for _, item := range strings.Split(s, ",") {
		if item = strings.TrimSpace(item); item != "" {
			list = append(list, item)
		}
	}
	return list
}

// keyValues reads key=value arguments. The value may hold anything, commas included.
func keyValues(args []string) ([][2]string, error) {
	var out [][2]string
	for _, arg := range args {
		key, value, ok := strings.Cut(arg, "=")
		if !ok || key == "" {
			return nil, badUsage("%q is not key=value", arg)
		}
		out = append(out, [2]string{key, value})
	}
	return out, nil
}

// partitionList reads partition numbers: 0,3,5-7.
func partitionList(s string) ([]int32, error) {
	var list []int32
	for _, item := range splitList(s) {
		from, to, isRange := strings.Cut(item, "-")
		if !isRange {
			to = from
		}
		first, err1 := strconv.ParseInt(from, 10, 32)
		last, err2 := strconv.ParseInt(to, 10, 32)
		if err1 != nil || err2 != nil || first < 0 || last < first || last-first > 1_000_000 {
			return nil, badUsage("%q is not a list of partitions such as 0,3,5-7", s)
		}
		for n := first; n <= last; n++ {
			list = append(list, int32(n))
		}
	}
	slices.Sort(list)
	return slices.Compact(list), nil
}

// topicPartitions reads TOPIC or TOPIC:0,3,5-7.
func topicPartitions(s string) (topic string, partitions []int32, err error) {
	topic, list, some := strings.Cut(s, ":")
	if !some {
		return topic, nil, nil
	}
	partitions, err = partitionList(list)
	if err == nil && len(partitions) == 0 {
		err = badUsage("%q names no partition after its colon", s)
	}
	return topic, partitions, err
}

// parseMoment parses a point in time: milliseconds since 1970, RFC 3339 (local time if it has no zone), a date, or a duration
// before now such as -1h.
func parseMoment(s string, now time.Time) (time.Time, error) {
	if ms, err := strconv.ParseInt(s, 10, 64); err == nil && ms >= 0 {
		return time.UnixMilli(ms), nil
	}
	if before, ok := strings.CutPrefix(s, "-"); ok {
		if days, err := strconv.ParseFloat(strings.TrimSuffix(before, "d"), 64); err == nil && strings.HasSuffix(before, "d") && days >= 0 && days < 1e5 {
			return now.Add(-time.Duration(days * float64(24*time.Hour))), nil
		}
		if d, err := time.ParseDuration(before); err == nil {
			return now.Add(-d), nil
		}
	}
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05.999Z0700"} {
		if t, err := time.Parse(layout, s); err == nil {
			return t, nil
		}
	}
	for _, layout := range []string{"2006-01-02T15:04:05.999", "2006-01-02T15:04:05", "2006-01-02T15:04", "2006-01-02 15:04:05", "2006-01-02"} {
		if t, err := time.ParseInLocation(layout, s, now.Location()); err == nil {
			return t, nil
		}
	}
	return time.Time{}, fmt.Errorf("%q is not a time: milliseconds since 1970, 2026-01-31T12:00:00Z, 2026-01-31, or -1h or -1d for an hour or a day ago", s)
}
