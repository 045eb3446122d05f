package nodecmd

import (
	"io/fs"
	"log/slog"
	"math"
	"os"
	"path"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/base/platform"
)

// setRuntimeMemoryLimit gives Go's runtime the memory limit of the container or the systemd unit, or else the machine's memory.
// Near the limit the runtime collects garbage more often, so that the kernel does not kill the process. GOMEMLIMIT takes
// precedence. A tenth of the limit is left for memory that the runtime does not count. The CPU limit needs no such handling,
// because the runtime detects it.
func setRuntimeMemoryLimit(logger *slog.Logger) {
	machine, err := platform.Memory()
	if os.Getenv("GOMEMLIMIT") != "" || err != nil {
		return
	}
	limit := min(cgroupMemoryLimit(os.DirFS("/")), int64(machine))
	debug.SetMemoryLimit(limit / 10 * 9)
	if limit < int64(machine) {
		logger.Info("applying the memory limit of the cgroup", "bytes", limit)
	}
	// The limit on data also counts memory that the runtime has mapped and does not use, so more is left free. The
	// process maps about 80 MiB at its start, and the heap grows in steps of up to 64 MiB.
	data, err := platform.DataLimit()
	if err == nil && data < machine {
		free := min(max(data/3, 200<<20), data/2)
		debug.SetMemoryLimit(min(debug.SetMemoryLimit(-1), int64(data-free)))
		logger.Info("applying the data size limit of the process", "bytes", data)
	}
}

// cgroupMemoryLimit returns the lowest memory limit among the process's control groups (v1 or v2) and their ancestors, or
// math.MaxInt64 if there is no limit. The parameter root is the root of the file system.
func cgroupMemoryLimit(root fs.FS) int64 {
	limit := int64(math.MaxInt64)
	groups, err := fs.ReadFile(root, "proc/self/cgroup")
	if err != nil {
		return limit
	}
	mounts, err := fs.ReadFile(root, "proc/self/mountinfo")
	if err != nil {
		return limit
	}
	for line := range strings.Lines(string(mounts)) {
		// 36 35 98:0 /mounted/part /where options optional:fields - type source options
		place, system, _ := strings.Cut(line, " - ")
		fields, kind := strings.Fields(place), strings.Fields(system)
		if len(fields) < 5 || len(kind) < 3 {
			continue
		}
		controller, file := "", "memory.max"
		if kind[0] == "cgroup" && slices.Contains(strings.Split(kind[2], ","), "memory") {
			controller, file = "memory", "memory.limit_in_bytes"
		} else if kind[0] != "cgroup2" {
			continue
		}
		// A container may see only its own group. The group's path then lies outside the mounted subtree, so use the root of
		// the mount.
		group, inside := strings.CutPrefix(cgroupPath(string(groups), controller), strings.TrimSuffix(fields[3], "/"))
		if !inside {
			group = "/"
		}
		for dir := path.Clean("/" + group); ; dir = path.Dir(dir) {
			content, err := fs.ReadFile(root, strings.TrimPrefix(path.Join(fields[4], dir, file), "/"))
			if n, bad := strconv.ParseInt(strings.TrimSpace(string(content)), 10, 64); err == nil && bad == nil && n > 0 {
				limit = min(limit, n)
			}
			if dir == "/" {
				break
			}
		}
	}
	return limit
}

// cgroupPath returns the path of the control group that /proc/self/cgroup lists for a controller. In cgroup v2 the controller
// name is empty.
func cgroupPath(groups, controller string) string {
	for line := range strings.Lines(groups) {
		if part := strings.SplitN(strings.TrimSuffix(line, "\n"), ":", 3); len(part) == 3 && slices.Contains(strings.Split(part[1], ","), controller) {
			return part[2]
		}
	}
	return "/"
}
