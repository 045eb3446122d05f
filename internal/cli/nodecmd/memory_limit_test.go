package nodecmd

import (
	"log/slog"
	"math"
	"runtime/debug"
	"testing"
	"testing/fstest"

	"github.com/barnabas-broker/barnabas/internal/base/platform"
)

func TestMemoryLimitOfControlGroups(t *testing.T) {
	const (
		version1 = "42 32 0:33 / /sys/fs/cgroup/memory rw,relatime shared:9 - cgroup cgroup rw,memory\n"
		version2 = "30 23 0:26 / /sys/fs/cgroup rw,nosuid - cgroup2 cgroup2 rw,nsdelegate\n"
	)
	for _, tt := range []struct {
		name, groups, mounts string
		files                map[string]string
		want                 int64
	}{
		{"none", "0::/\n", version2, nil, math.MaxInt64},
		{"version 2, container", "0::/\n", version2, map[string]string{"sys/fs/cgroup/memory.max": "268435456\n"}, 268435456},
		{"version 2, unit in a limited slice", "0::/system.slice/barnabas.service\n", version2, map[string]string{
			"sys/fs/cgroup/system.slice/barnabas.service/memory.max": "max\n", "sys/fs/cgroup/system.slice/memory.max": "1000\n"}, 1000},
		{"version 1, container", "4:memory:/docker/1234\n1:cpu:/docker/1234\n",
			"42 32 0:33 /docker/1234 /sys/fs/cgroup/memory ro - cgroup cgroup rw,memory\n",
			map[string]string{"sys/fs/cgroup/memory/memory.limit_in_bytes": "2000\n"}, 2000},
		{"version 1, the path is of the host", "4:memory:/kubepods/pod7/1234\n",
			"42 32 0:33 /../.. /sys/fs/cgroup/memory ro - cgroup cgroup rw,memory\n", map[string]string{"sys/fs/cgroup/memory/memory.limit_in_bytes": "3000\n"}, 3000},
		{"both versions", "9:cpuset,memory:/a\n0::/b\n", version1 + "43 32 0:39 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n", map[string]string{
			"sys/fs/cgroup/memory/a/memory.limit_in_bytes": "4000\n", "sys/fs/cgroup/memory/memory.limit_in_bytes": "9223372036854771712\n"}, 4000},
	} {
		t.Run(tt.name, func(t *testing.T) {
			root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(tt.groups)}, "proc/self/mountinfo": {Data: []byte(tt.mounts)}}
			for name, content := range tt.files {
				root[name] = &fstest.MapFile{Data: []byte(content)}
			}
			if got := cgroupMemoryLimit(root); got != tt.want {
				t.Errorf("%d, want %d", got, tt.want)
			}
		})
	}
}

func TestMachineMemoryIsTheDefaultLimit(t *testing.T) {
	machine, err := platform.Memory()
	if err != nil {
		t.Skip(err)
	}
	t.Setenv("GOMEMLIMIT", "")
	before := debug.SetMemoryLimit(math.MaxInt64)
	defer debug.SetMemoryLimit(before)
	if got := platform.MemoryLimit(); got != int64(machine) {
		t.Errorf("without a limit of the runtime: %d bytes, want %d", got, machine)
	}
	setRuntimeMemoryLimit(slog.New(slog.DiscardHandler))
	if got := debug.SetMemoryLimit(-1); got >= int64(machine) {
		t.Errorf("the runtime's limit is %d bytes on a machine with %d", got, machine)
	}
}
