package node

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/privatefile"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/zkstore"
)

// ZooKeeper does not know which directory a replica is in, or what its log holds. So only the broker can notice that it has lost a log,
// and must not be elected.
//
// A missing log alone proves nothing, because a crash can come between the creation of a topic and that of its logs. It counts if a data
// directory is new, or if there are fewer of them than at the last start.

// dirCountName is a file in each data directory of a broker that has several. It holds their number.
const dirCountName = ".barnabas-dir-count"

// guardLostLogs sets the options with which the store keeps this broker from leading without its records. The result returns the shell
// command with which an operator gives those records up.
func (n *Node) guardLostLogs(options *zkstore.Options, dirs []string) (giveUp func(clusterID string) suggest.Line) {
	var missing, higherCounts []string
	for _, dir := range dirs {
		if _, err := log.ReadMetaProperties(n.opts.Env.FS, dir); errors.Is(err, fs.ErrNotExist) {
			missing = append(missing, filepath.Join(dir, log.MetaPropertiesName))
		}
		if n.storedDirCount(dir) > len(dirs) {
			higherCounts = append(higherCounts, filepath.Join(dir, dirCountName))
		}
	}
	if len(missing) > 0 {
		options.LacksLog = func(p protocol.TopicPartition) bool { return n.logs.Get(p) == nil }
	} else if len(higherCounts) > 0 {
		options.LacksLog = n.logs.HasNoTrace
	}
	if slices.ContainsFunc(slices.Collect(n.logs.Logs()), (*log.Log).IsShort) {
		options.IsShort = func(p protocol.TopicPartition) bool {
			l := n.logs.Get(p)
			return l != nil && l.IsShort()
		}
	}
	return func(clusterID string) suggest.Line {
		var commands []suggest.Line
		if len(higherCounts) > 0 {
			commands = append(commands, suggest.Command("rm %s", higherCounts))
		}
		if len(missing) > 0 {
			identity := suggest.Join("&&", suggest.Command("echo broker.id=%d", options.NodeID), suggest.Command("echo cluster.id=%s", clusterID))
			commands = append(commands, suggest.Join("|", identity.Subshell(), suggest.Command("tee %s", missing)))
		}
		return suggest.Join("&&", commands...)
	}
}

// storedDirCount returns how many data directories the broker had when it last used dir. If the file is damaged, it may have had any
// number. The result is then the highest, so that the broker looks for lost logs.
func (n *Node) storedDirCount(dir string) int {
	content, err := env.ReadFile(n.opts.Env.FS, filepath.Join(dir, dirCountName))
	if err != nil && !log.IsUnreadable(err) {
		return 1
	}
	count, err := strconv.Atoi(strings.TrimSpace(string(content)))
	if err != nil {
		return math.MaxInt
	}
	return max(count, 1)
}

// storeDirCount is called when the checks of guardLostLogs have passed.
func (n *Node) storeDirCount(dirs []string) (err error) {
	for _, dir := range dirs {
		if n.storedDirCount(dir) != len(dirs) {
			err = errors.Join(err, privatefile.Replace(filepath.Join(dir, dirCountName), fmt.Appendln(nil, len(dirs)), privatefile.Options{}))
		}
	}
	return err
}
