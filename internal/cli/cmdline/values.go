package cmdline

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// SplitList splits s at commas, trims the items, and drops empty ones.
func SplitList(s string) []string {
	var list []string
	for _, item := range strings.Split(s, ",") {
		if item = strings.TrimSpace(item); item != "" {
			list = append(list, item)
		}
	}
	return list
}

// KeyValues reads key=value arguments. The value may hold anything, commas included.
func KeyValues(args []string) ([][2]string, error) {
	var out [][2]string
	for _, arg := range args {
		key, value, ok := strings.Cut(arg, "=")
		if !ok || key == "" {
			return nil, Usagef("%q is not key=value", arg)
		}
		out = append(out, [2]string{key, value})
	}
	return out, nil
}

// PartitionList reads partition numbers: 0,3,5-7.
func PartitionList(s string) ([]int32, error) {
	var list []int32
	for _, item := range SplitList(s) {
		from, to, isRange := strings.Cut(item, "-")
		if !isRange {
			to = from
		}
		first, err1 := strconv.ParseInt(from, 10, 32)
		last, err2 := strconv.ParseInt(to, 10, 32)
		if err1 != nil || err2 != nil || first < 0 || last < first || last-first > 1_000_000 {
			return nil, Usagef("%q is not a list of partitions such as 0,3,5-7", s)
		}
		for n := first; n <= last; n++ {
			list = append(list, int32(n))
		}
	}
	slices.Sort(list)
	return slices.Compact(list), nil
}

// TopicPartitions reads TOPIC or TOPIC:0,3,5-7.
func TopicPartitions(s string) (topic string, partitions []int32, err error) {
	topic, list, some := strings.Cut(s, ":")
	if !some {
		return topic, nil, nil
	}
	partitions, err = PartitionList(list)
	if err == nil && len(partitions) == 0 {
		err = Usagef("%q names no partition after its colon", s)
	}
	return topic, partitions, err
}

// DurationAgo returns the time that lies the duration s before now. s is in Go's form or that of ISO 8601.
func DurationAgo(s string, now time.Time) (time.Time, error) {
	d, ok := config.ParseISODuration(s)
	if !ok {
		var err error
		if d, err = time.ParseDuration(s); err != nil {
			return time.Time{}, fmt.Errorf("%q is not a duration such as 90m or PT1H30M", s)
		}
	}
	return now.Add(-d), nil
}

// ParseAssignments parses a replica assignment such as 0:1,1:2. Commas separate the partitions, and colons separate the brokers
// of a partition.
func ParseAssignments(s string) ([][]int32, error) {
	var all [][]int32
	for _, partition := range SplitList(s) {
		var replicas []int32
		for _, broker := range strings.Split(partition, ":") {
			n, err := strconv.ParseInt(strings.TrimSpace(broker), 10, 32)
			if err != nil {
				return nil, Usagef("%q is not an assignment such as 0:1,1:2 (partition 0 on brokers 0 and 1, partition 1 on 1 and 2)", s)
			}
			replicas = append(replicas, int32(n))
		}
		all = append(all, replicas)
	}
	return all, nil
}

// ParseBrokerID reads the id of a broker.
func ParseBrokerID(s string) (int32, error) {
	id, err := strconv.ParseInt(s, 10, 32)
	if err != nil || id < 0 {
		return 0, Usagef("%q is not the id of a broker", s)
	}
	return int32(id), nil
}

// ParseBrokerIDs reads the ids of brokers, and leaves out those that are repeated.
func ParseBrokerIDs(items []string) (ids []int32, _ error) {
	for _, item := range items {
		id, err := ParseBrokerID(item)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	return ids, nil
}

// ParsePrincipals parses principals such as User:alice.
func ParsePrincipals(list []string) ([]kadm.Principal, error) {
	var out []kadm.Principal
	for _, text := range list {
		kind, name, ok := strings.Cut(strings.TrimSpace(text), ":")
		if !ok || kind == "" || name == "" {
			return nil, Usagef("expected a string in format principalType:principalName but got %s", text)
		}
		out = append(out, kadm.Principal{Type: kind, Name: name})
	}
	return out, nil
}

// ConfigChanges returns the changes that set the KEY=VALUE pairs in set and delete the keys in del.
func ConfigChanges(set, del []string) ([]ops.ConfigChange, error) {
	pairs, err := KeyValues(set)
	if err != nil {
		return nil, err
	}
	var changes []ops.ConfigChange
	for _, kv := range pairs {
		changes = append(changes, ops.ConfigChange{Op: kmsg.IncrementalAlterConfigOpSet, Key: kv[0], Value: kmsg.StringPtr(kv[1])})
	}
	for _, key := range del {
		if strings.Contains(key, "=") {
			return nil, Usagef("%q: to reset a setting to its default, give only the key", key)
		}
		changes = append(changes, ops.ConfigChange{Op: kmsg.IncrementalAlterConfigOpDelete, Key: key})
	}
	return changes, nil
}

// urlScheme matches the beginning of a URL. A single letter would be a drive of Windows.
var urlScheme = regexp.MustCompile(`^[a-zA-Z][a-zA-Z0-9+.-]+://`)

// CheckNotURL rejects a URL in the place of a path. The system would take s3://bucket/x for a directory named s3: in the working
// directory, so the command would succeed while nothing arrives where its user expects it.
func CheckNotURL(path string) error {
	if scheme := urlScheme.FindString(path); scheme != "" { // the rest may have a password
		return Usagef("a path on this machine is needed, not a URL with %s; copy the files to or from there with another tool", scheme)
	}
	return nil
}

// escapes matches what Unescape replaces.
var escapes = regexp.MustCompile(`\\([tnr0\\]|x[0-9a-fA-F]{2})`)

// Unescape reads \t, \n, \r, \0, \xNN and \\ in a separator.
func Unescape(s string) string {
	return escapes.ReplaceAllStringFunc(s, func(escape string) string {
		if escape == `\0` {
			return "\x00"
		}
		text, _ := strconv.Unquote(`"` + escape + `"`) // Go has all the other escapes
		return text
	})
}

// DecodeJSON decodes one JSON value and rejects fields that it does not know.
func DecodeJSON(b []byte, v any) error {
	if !utf8.Valid(b) { // the decoder would replace such bytes
		return errors.New("it is not UTF-8")
	}
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil {
		return err
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return errors.New("there is something after the JSON value")
	}
	return nil
}
