package main

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// settingsOf returns the settings of each run of a scenario.
func settingsOf(t *testing.T, name string, later ...string) (all []*settings) {
	t.Helper()
	runs, err := expandScenario(name, later)
	if err != nil {
		t.Fatal(err)
	}
	for _, args := range runs {
		s, _, err := parseFlags(args)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		all = append(all, s)
	}
	return all
}

func TestScenariosNameFlagsAndFaultsThatExist(t *testing.T) {
	for _, scenario := range scenarios {
		for _, s := range settingsOf(t, scenario.name) {
			if _, err := s.chooseFaults(); err != nil {
				t.Errorf("%s: %v", scenario.name, err)
			}
		}
		for _, r := range scenario.runs {
			for _, word := range strings.Fields(r.flags) {
				if name, isFlag := strings.CutPrefix(word, "-"); isFlag && slices.Contains(lengthFlags, name) {
					t.Errorf("%s: %s belongs in the length of the run", scenario.name, word)
				}
			}
		}
	}
}

func TestLaterFlagsOverrideScenario(t *testing.T) {
	s := settingsOf(t, "soak", "-disks", "3")[0]
	if !s.Machines || s.Disks != 3 || s.duration != 2*time.Hour {
		t.Errorf("soak -disks 3: machines %t, %d disks, for %v", s.Machines, s.Disks, s.duration)
	}
	s = settingsOf(t, "soak", "-n", "3")[0]
	if s.count != 3 || s.duration != 0 {
		t.Errorf("soak -n 3: %d faults, for %v", s.count, s.duration)
	}
	for _, s := range settingsOf(t, "cluster-short", "-seed", "7") {
		if s.seed != 7 {
			t.Errorf("cluster-short -seed 7: a run has seed %d", s.seed)
		}
	}
}

func TestUnknownScenarioIsRejected(t *testing.T) {
	if _, err := expandScenario("sock", nil); err == nil {
		t.Error("an unknown scenario is accepted")
	}
	if _, _, err := parseFlags([]string{"-n", "3", "soak"}); err == nil {
		t.Error("a scenario after the flags is ignored")
	}
}
