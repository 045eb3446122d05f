package broker

import (
	"math"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestCPUMeterAveragesTheLastMinutes(t *testing.T) {
	start := time.Now()
	at := func(seconds, used float64) cpuSample {
		return cpuSample{at: start.Add(time.Duration(seconds * 1e9)), used: time.Duration(used * 1e9)}
	}
	m := cpuMeter{older: at(0, 0), newer: at(0, 0)}
	for _, step := range []struct {
		seconds, used, want float64
	}{
		{0, 0, 1},         // nothing is known yet
		{15, 15, 0.5},     // one of two processors
		{60, 60, 0.5},     // the first window ends
		{120, 60, 1},      // the busy minute is left out
		{130, 80, 0.8571}, // 20 of 140 since the second 60
		{190, 300, 0},     // more than there is: the clocks differ
	} {
		if got := m.idleShareAt(at(step.seconds, step.used), 2); math.Abs(got-step.want) > 0.001 {
			t.Errorf("after %v s with %v s used: %v idle, want %v", step.seconds, step.used, got, step.want)
		}
	}
}

func TestCPULimitIsTheLowestOfAllGroups(t *testing.T) {
	root := t.TempDir()
	for dir, content := range map[string]string{"": "", "a": "150000 100000\n", "a/b": "max 100000\n", "c": "max 100000\n"} {
		if err := os.MkdirAll(filepath.Join(root, dir), 0o755); err != nil {
			t.Fatal(err)
		}
		if content == "" {
			continue // the root has no limit
		}
		if err := os.WriteFile(filepath.Join(root, dir, "cpu.max"), []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for group, want := range map[string]float64{"/a/b": 1.5, "/a": 1.5, "/c": 4, "/": 4, "/missing": 4} {
		if got := cgroupCPULimit(root, group, 4); got != want {
			t.Errorf("%s: %v processors, want %v", group, got, want)
		}
	}
}
