//go:build long

package znodes

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/internal/testkit"
)

// readTree returns a line for every znode: whether it is ephemeral, and its text without what differs in every run. The
// numbers of notifications are left out of paths, and a path that is there several times has all its texts.
func readTree(address string) (map[string]string, error) {
	conn, _, err := zk.Connect([]string{address}, 10*time.Second, zk.WithLogInfo(false))
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	// The znode of a deleted topic remains until all brokers have deleted the topic.
	err = testkit.Poll(context.Background(), "the deletion of topics", func() error {
		left, _, err := conn.Children("/admin/delete_topics")
		if err != nil {
			return testkit.Permanent(err)
		}
		if len(left) > 0 {
			return fmt.Errorf("%v remain", left)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	tree := map[string]string{}
	return tree, readBelow(conn, "/", tree)
}

func readBelow(conn *zk.Conn, path string, tree map[string]string) error {
	names, _, err := conn.Children(path)
	if err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	for _, name := range names {
		child := strings.TrimSuffix(path, "/") + "/" + name
		if child == "/zookeeper" {
			continue
		}
		data, stat, err := conn.Get(child)
		if err != nil {
			return fmt.Errorf("read %s: %w", child, err)
		}
		text := withoutChance(child, data)
		if stat.EphemeralOwner != 0 {
			text = "ephemeral " + text
		}
		key := everyRun.ReplaceAllString(child, "$1#")
		tree[key] = join(tree[key], text)
		if err := readBelow(conn, child, tree); err != nil {
			return err
		}
	}
	return nil
}

// join adds the text of a znode to those of others with the same key. Each is there once, and they are in order.
func join(others, text string) string {
	const between = " | "
	if others == "" {
		return text
	}
	all := append(strings.Split(others, between), text)
	slices.Sort(all)
	return strings.Join(slices.Compact(all), between)
}

// everyRun are the parts of paths that differ: the numbers of notifications and ids of tokens.
var everyRun = regexp.MustCompile(`(_change_|_changes_|/tokens/).+$`)

// differing are the fields of texts that do.
var differing = map[string]bool{"timestamp": true, "port": true, "endpoints": true, "topic_id": true, "id": true, "tokenId": true,
	"issueTimestamp": true, "maxTimestamp": true, "expiryTimestamp": true, "SCRAM-SHA-256": true, "SCRAM-SHA-512": true}

// withoutChance is the text of a znode with its fields in order.
func withoutChance(path string, data []byte) string {
	var object map[string]any
	if json.Unmarshal(data, &object) != nil {
		if strings.Contains(path, "/token_change_") {
			return "(a token id)"
		}
		return fmt.Sprintf("%q", data)
	}
	hide(object)
	text, err := json.Marshal(object)
	if err != nil {
		panic(err) // it has just been read
	}
	return string(text)
}

// hide replaces what differs by its type.
func hide(object map[string]any) {
	for key, value := range object {
		if acls, ok := value.([]any); ok && key == "acls" { // a set
			slices.SortFunc(acls, func(a, b any) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
		}
		if differing[key] {
			object[key] = fmt.Sprintf("(%T)", value)
		} else if inner, ok := value.(map[string]any); ok {
			hide(inner)
		}
	}
}

// explanation says why a znode may be different, or "".
func explanation(path string) string {
	switch {
	case strings.HasPrefix(path, "/brokers/ids/"):
		return "ours names its program, by which our brokers know each other"
	case path == "/brokers/topics/moved/partitions/0/state":
		return "a reassignment takes fewer leader epochs"
	case path == "/feature":
		return "there are no feature levels, and brokers do without the znode"
	case path == "/latest_producer_id_block":
		return "how many blocks were reserved is chance"
	}
	return ""
}
