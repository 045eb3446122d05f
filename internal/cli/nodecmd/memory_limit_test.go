package nodecmd

import (
	"errors"
	"log/slog"
	"math"
	"runtime/debug"
	"testing"
	"testing/fstest"

	"github.com/KimMachineGun/automemlimit/memlimit"
	"github.com/barnabas-broker/barnabas/internal/base/platform"
)

func TestMemoryLimitOfControlGroups(t *testing.T) {
	errNoMount := errors.New("no usable mount")
	for _, tt := range []struct {
		name          string
		provided      uint64
		err           error
		file, content string
		want          uint64
	}{
		{name: "no cgroups", err: memlimit.ErrCgroupsNotSupported, file: "other", want: math.MaxUint64},
		{name: "no limit", err: memlimit.ErrNoLimit, file: "memory.max", content: "max\n", want: math.MaxUint64},
		{name: "limit below the root", provided: 1000, file: "memory.max", content: "2000\n", want: 1000},
		{name: "version 2, the path is of the host", err: errNoMount, file: "memory.max", content: "2000\n", want: 2000},
		{name: "version 1, the path is of the host", err: errNoMount, file: "memory/memory.limit_in_bytes", content: "3000\n", want: 3000},
	} {
		t.Run(tt.name, func(t *testing.T) {
			provider := func() (uint64, error) { return tt.provided, tt.err }
			if got := cgroupMemoryLimit(provider, fstest.MapFS{tt.file: {Data: []byte(tt.content)}}); got != tt.want {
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
