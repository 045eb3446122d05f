package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"golang.org/x/sys/unix"
)

// results is one published run: its circumstances and all its figures.
type results struct {
	Date      string  `json:"date"`
	Commit    string  `json:"commit"`
	Go        string  `json:"go"`
	Apache    string  `json:"apache"` // the release
	Java      string  `json:"java"`
	Processor string  `json:"processor"`
	Cores     int     `json:"cores"`
	MemoryGiB float64 `json:"memoryGiB"`
	System    string  `json:"system"`

	Rounds         int     `json:"rounds"`
	WarmSeconds    float64 `json:"warmSeconds"`
	MeasureSeconds float64 `json:"measureSeconds"`
	EqualRate      int     `json:"equalRate"` // requests a second
	FillBytes      int64   `json:"fillBytes"`
	ReusedApache   bool    `json:"reusedApache,omitempty"`

	Figures []*figure `json:"figures"`
}

func (r results) machine() string {
	return fmt.Sprintf("%d cores of %s, %.0f GiB of memory, %s", r.Cores, r.Processor, r.MemoryGiB, r.System)
}

func (r results) method() string {
	text := fmt.Sprintf("Rounds: %d, with %g s of warm-up for Apache Kafka and %g s for each load", r.Rounds, r.WarmSeconds, r.MeasureSeconds)
	if r.ReusedApache {
		text += "; Apache Kafka was started once for all rounds"
	}
	return text
}

// describeRun returns the results of a run without its figures. It is called first, so that an error costs no run.
func describeRun(cache *peers.Cache, o options) (results, error) {
	r := results{
		Date:           time.Now().UTC().Format(time.DateOnly),
		Go:             strings.TrimPrefix(runtime.Version(), "go"),
		Apache:         strings.TrimPrefix(string(publishedApache), "apache-"),
		Processor:      runtime.GOARCH,
		Cores:          runtime.NumCPU(),
		Rounds:         o.rounds,
		WarmSeconds:    o.warm.Seconds(),
		MeasureSeconds: o.measure.Seconds(),
		EqualRate:      o.equalRate,
		FillBytes:      o.fillBytes(),
		ReusedApache:   o.reuseApache,
	}
	commit, err := exec.Command("git", "-C", cache.Root, "describe", "--always", "--dirty", "--exclude=*").Output()
	if err != nil {
		return r, fmt.Errorf("git describe: %w", err)
	}
	r.Commit = strings.TrimSpace(string(commit))
	if _, err := cache.Jars(r.Apache); err != nil { // also installs Java
		return r, err
	}
	java, err := exec.Command("java", "--version").Output()
	if err != nil {
		return r, fmt.Errorf("java --version: %w", err)
	}
	r.Java = regexp.MustCompile(`^\S+ \S+`).FindString(string(java))

	var name unix.Utsname
	var info unix.Sysinfo_t
	cpus, err := os.ReadFile("/proc/cpuinfo")
	if err := errors.Join(err, unix.Uname(&name), unix.Sysinfo(&info)); err != nil {
		return r, err
	}
	if model := regexp.MustCompile(`model name\s*: (.*)`).FindSubmatch(cpus); model != nil { // arm64 has none
		r.Processor = string(model[1])
	}
	r.MemoryGiB = float64(info.Totalram) * float64(info.Unit) / (1 << 30)
	r.System = "Linux " + regexp.MustCompile(`^[0-9.]+`).FindString(unix.ByteSliceToString(name.Release[:]))
	return r, nil
}

func readResults(path string) (results, error) {
	var r results
	data, err := os.ReadFile(path)
	if err != nil {
		return r, err
	}
	if err := json.Unmarshal(data, &r); err != nil {
		return r, fmt.Errorf("%s: %w", path, err)
	}
	return r, nil
}

// comparison is one figure of both brokers. Each has at least one value.
type comparison struct {
	ours, apache *figure
}

// compare returns an error if a broker lacks the figure, and still returns the figure of the other.
func (r results) compare(name string) (comparison, error) {
	c := comparison{ours: r.find(string(peers.Barnabas), name), apache: r.find("apache-"+r.Apache, name)}
	if c.ours == nil || c.apache == nil {
		return c, fmt.Errorf("the figure %q was not measured on both brokers", name)
	}
	return c, nil
}

// find returns a figure of a broker that has at least one value, or nil.
func (r results) find(broker, name string) *figure {
	for _, f := range r.Figures {
		if f.Broker == broker && f.Name == name && len(f.Values) > 0 {
			return f
		}
	}
	return nil
}
