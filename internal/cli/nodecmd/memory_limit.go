package nodecmd

import (
	"io/fs"
	"log/slog"
	"math"
	"os"
	"runtime/debug"
	"strconv"
	"strings"

	"github.com/KimMachineGun/automemlimit/memlimit"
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
	limit := int64(min(cgroupMemoryLimit(memlimit.FromCgroup, os.DirFS("/sys/fs/cgroup")), machine))
	debug.SetMemoryLimit(limit / 10 * 9)
	if limit < int64(machine) {
		logger.Info("applying the memory limit of the cgroup", "bytes", limit)
	}
	// The limit on data also counts memory that the runtime has mapped and does not use, so more is left free. The
	// process maps about 80 MiB at its start, and the heap grows in steps of up to 64 MiB. The buffer of a very large request
	// may fit no gap of the heap, which then grows for good.
	data, err := platform.DataLimit()
	if err == nil && data < machine {
		debug.SetMemoryLimit(min(debug.SetMemoryLimit(-1), int64(data/2)))
		logger.Info("applying the data size limit of the process", "bytes", data)
	}
}

// cgroupMemoryLimit returns the memory limit that provider finds for the process's cgroup, or math.MaxUint64 if there is
// none. mounts is the directory /sys/fs/cgroup.
func cgroupMemoryLimit(provider memlimit.Provider, mounts fs.FS) uint64 {
	limit, err := provider()
	if err == nil && limit > 0 {
		return limit
	}
	// The provider fails in a container that has only its own cgroup mounted, but sees the host's path for it. The limit
	// is then at the root of the mount, of cgroup v2 or v1.
	for _, name := range []string{"memory.max", "memory/memory.limit_in_bytes"} {
		content, err := fs.ReadFile(mounts, name)
		if err != nil {
			continue
		}
		if limit, err := strconv.ParseUint(strings.TrimSpace(string(content)), 10, 64); err == nil && limit > 0 {
			return limit
		}
	}
	return math.MaxUint64
}
