//go:build long

package mutation

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/barnabas-broker/barnabas/internal/testkit/overlay"
)

var (
	only = flag.String("only", "", "a regular expression for the names of the mutations to run")
	keep = flag.String("keep", "", "a folder for the results; the next run reuses those of the tests whose files have not changed")
)

// integrationFolders have tests of other packages, which they reach through a running node.
var integrationFolders = []string{"broker/integration", "broker/roundtrips", "internal/node/integration", "internal/client/integration"}

// aboutPermissions selects the files whose tests are tried. The other tests take minutes, and are not denied anything. If this
// pattern missed a file, a mutation could survive needlessly, but none could be killed wrongly.
var aboutPermissions = regexp.MustCompile(`(?i)authoriz|acls?\b|permission|denied|forbidden|hidden|principal|\bmay[A-Z(]|secret|SASL`)

// candidate is a test that may kill mutations.
type candidate struct {
	Folder, Name string
	Digest       string // of its file

	// The results of its run without a mutation.
	Duration time.Duration
	Reaches  []string // the mutations whose checks it has reached
	Denies   []string // those of them that would have changed a result

	Kills map[string]bool // by the mutations that it has run with; guarded by suite.mu
}

// suite is the compiled tests with the wrapped checks.
type suite struct {
	t          *testing.T
	checks     []*check
	programs   map[string]func() string // by folder; the first call compiles the tests
	candidates []*candidate             // the fastest first
	mu         sync.Mutex
}

// Each permission check is needed by some test. See the package's comment.
func TestMutations(t *testing.T) {
	began := time.Now()
	s := &suite{t: t, checks: findChecks(t), programs: map[string]func() string{}}
	s.findPrograms()
	s.traceAll()
	s.save()
	defer s.save()
	t.Logf("%d checks; %d tests of %d packages have run without a mutation after %v", len(s.checks), len(s.candidates), len(s.programs),
		time.Since(began).Round(time.Second))

	selected := regexp.MustCompile(*only)
	mutations := slices.DeleteFunc(s.mutations(), func(name string) bool { return !selected.MatchString(name) })
	var killed, covered, survived []string
	inParallel(mutations, func(name string) {
		list := &killed
		switch isKilled := s.isKilled(name); {
		case isKilled && coverOf(name) != nil:
			t.Errorf("a test kills this mutation, so remove it from coveredChecks: %s", name)
		case isKilled:
		case coverOf(name) != nil && s.isKilled(append([]string{name}, coverOf(name)...)...):
			list = &covered
		default:
			list = &survived
			t.Errorf("survived (it denies in %d tests): %s", len(s.candidatesFor(name)), name)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		*list = append(*list, name)
	})
	t.Logf("%d mutations: %d killed, %d killed only with the checks that cover them, %d survived; %v", len(mutations), len(killed), len(covered),
		len(survived), time.Since(began).Round(time.Second))
}

func coverOf(mutation string) []string {
	for _, pair := range coveredChecks {
		if pair.check == mutation {
			return pair.coveredBy
		}
	}
	return nil
}

// inParallel calls f for each item. Most tests wait more than they compute, so more calls run than there are cores.
func inParallel[T any](items []T, f func(T)) {
	var group errgroup.Group
	group.SetLimit(2 * runtime.NumCPU())
	for _, item := range items {
		group.Go(func() error {
			f(item)
			return nil
		})
	}
	group.Wait()
}

// findPrograms finds the candidates in the packages with checks, and in the integration tests.
func (s *suite) findPrograms() {
	folders := slices.Clone(integrationFolders)
	for _, c := range s.checks {
		folders = append(folders, path.Dir(c.file.name))
	}
	slices.Sort(folders)
	sources := wrapChecks(s.t, s.checks)
	for _, folder := range slices.Compact(folders) {
		if found := s.findCandidates(folder); len(found) > 0 {
			s.candidates = append(s.candidates, found...)
			s.programs[folder] = sync.OnceValue(func() string { return overlay.BuildTests(s.t, sources, module+folder) })
		}
	}
}

var testDeclaration = regexp.MustCompile(`(?m)^func (Test\w+)\(\w+ \*testing\.T\)`)

// findCandidates returns tests of the first tier, so that a check which is removed by mistake fails make test.
func (s *suite) findCandidates(folder string) (found []*candidate) {
	files, _ := filepath.Glob(filepath.Join(root, folder, "*_test.go"))
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			s.t.Fatal(err)
		}
		if regexp.MustCompile(`(?m)^//go:build (peers|long)`).Match(text) || !aboutPermissions.Match(text) {
			continue
		}
		for _, match := range testDeclaration.FindAllSubmatch(text, -1) {
			found = append(found, &candidate{Folder: folder, Name: string(match[1]), Digest: fmt.Sprintf("%x", sha256.Sum256(text)), Kills: map[string]bool{}})
		}
	}
	return found
}

// run runs one test in a process of its own, with one more environment variable. The kernel ends it after the CPU time cpuLimit.
func (s *suite) run(c *candidate, timeout, cpuLimit time.Duration, variable string) (output []byte, result *os.ProcessState) {
	command := overlay.Command(s.t, "sh", "-c", fmt.Sprintf(`ulimit -t %.0f && exec "$@"`, cpuLimit.Seconds()), "sh",
		s.programs[c.Folder](), "-test.run=^"+c.Name+"$", "-test.failfast", "-test.timeout="+timeout.String())
	command.Dir, command.Env = filepath.Join(root, c.Folder), append(os.Environ(), variable)
	output, err := command.CombinedOutput()
	if command.ProcessState == nil {
		panic(err) // the program has not started, which says nothing about a mutation
	}
	return output, command.ProcessState
}

// traceAll runs each candidate without a mutation, to find out which checks it reaches.
func (s *suite) traceAll() {
	var kept []*candidate
	if saved, err := os.ReadFile(filepath.Join(*keep, "results.json")); err == nil && *keep != "" {
		if err := json.Unmarshal(saved, &kept); err != nil {
			s.t.Fatal(err)
		}
	}
	dir := s.t.TempDir()
	if kept == nil {
		s.programs["broker"]() // it needs most packages, which several builds at once would each compile
	}
	inParallel(s.candidates, func(c *candidate) {
		i := slices.IndexFunc(kept, func(k *candidate) bool {
			return k.Folder == c.Folder && k.Name == c.Name && k.Digest == c.Digest
		})
		if i >= 0 {
			*c = *kept[i]
			return
		}
		s.trace(c, filepath.Join(dir, strings.ReplaceAll(c.Folder, "/", "-")+c.Name))
	})
	slices.SortFunc(s.candidates, func(a, b *candidate) int { return cmp.Compare(a.Duration, b.Duration) })
}

func (s *suite) trace(c *candidate, file string) {
	s.programs[c.Folder]() // the compiler's time is not the test's
	began := time.Now()
	output, result := s.run(c, 5*time.Minute, maxCPUTime, "MUTATION_TRACE="+file)
	c.Duration = time.Since(began)
	if !result.Exited() { // see maxCPUTime
		return
	}
	if !result.Success() { // for example, a test that counts allocations also counts those of the trace
		s.t.Logf("%s in %s fails without a mutation, so it cannot kill one:\n%.600s", c.Name, c.Folder, output)
		return
	}
	lines, _ := os.ReadFile(file) // there is none if the test has reached no check
	for line := range strings.Lines(string(lines)) {
		outcome, key, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		for _, name := range s.namesOf(key) {
			c.Reaches = append(c.Reaches, name)
			if outcome == "denied" {
				c.Denies = append(c.Denies, name)
			}
		}
	}
}

// namesOf returns the mutations that a key of the trace stands for. Most calls on a stack are no checks, and have none.
func (s *suite) namesOf(key string) (names []string) {
	number, variant, _ := strings.Cut(key, " ")
	for _, c := range s.checks {
		switch {
		case c.wrapper != "" && c.key == number && variant != "":
			names = append(names, c.name+variantSeparator+variant)
		case c.wrapper != "" && c.key == number, c.wrapper == "" && c.key == key:
			names = append(names, c.name)
		}
	}
	return names
}

// keyOf is the inverse of namesOf.
func (s *suite) keyOf(mutation string) string {
	name, variant, _ := strings.Cut(mutation, variantSeparator)
	c := s.checks[slices.IndexFunc(s.checks, func(c *check) bool { return c.name == name })]
	if c.wrapper == "" {
		return c.key
	}
	return c.key + " " + variant
}

// mutations returns the names of all mutations: one for each variant that a test has reached, and one for each check that none has.
func (s *suite) mutations() (names []string) {
	reached := map[string]bool{}
	for _, c := range s.candidates {
		for _, name := range c.Reaches {
			reached[name] = true
		}
	}
	variants := slices.Sorted(maps.Keys(reached))
	for _, c := range s.checks {
		own := slices.DeleteFunc(slices.Clone(variants), func(name string) bool { return withoutVariant(name) != c.name })
		if len(own) == 0 {
			own = []string{c.name}
		}
		names = append(names, own...)
	}
	return names
}

// maxCPUTime ends the first run of a test, which then kills no mutation. That excludes the sweeps that measure memory or robustness.
// Most checks deny them, but they do not look at the result, so each mutation that survives the other tests would run them all in vain.
const maxCPUTime = 3 * time.Second

// candidatesFor returns the tests in which the check of a mutation denies something, the fastest first.
func (s *suite) candidatesFor(mutations ...string) []*candidate {
	return slices.DeleteFunc(slices.Clone(s.candidates), func(c *candidate) bool {
		return !slices.ContainsFunc(mutations, func(name string) bool { return slices.Contains(c.Denies, name) })
	})
}

// isKilled reports whether a test fails if all the mutations are active together.
//
// For a check and those that cover it, the failure must be due to the combination. A test that also fails without the first mutation
// shows only that the other checks are needed, so it does not count.
func (s *suite) isKilled(mutations ...string) bool {
	return slices.ContainsFunc(s.candidatesFor(mutations...), func(c *candidate) bool {
		return s.kills(c, mutations) && (len(mutations) == 1 || !s.kills(c, mutations[1:]))
	})
}

// kills reports whether a test fails with the mutations. It must fail twice, because a test can also fail on a busy machine.
func (s *suite) kills(c *candidate, mutations []string) bool {
	id := strings.Join(mutations, "\n")
	s.mu.Lock()
	fails, isKnown := c.Kills[id]
	s.mu.Unlock()
	if isKnown {
		return fails
	}
	var keys []string
	for _, name := range mutations {
		keys = append(keys, s.keyOf(name))
	}
	failsOnce := func() bool {
		_, result := s.run(c, 30*time.Second+5*c.Duration, time.Minute, "MUTATIONS="+strings.Join(keys, "\n"))
		return !result.Success()
	}
	fails = failsOnce()
	if fails {
		fails = failsOnce()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	c.Kills[id] = fails
	return fails
}

// save writes the results for the flag -keep.
func (s *suite) save() {
	if *keep == "" {
		return
	}
	saved, err := json.Marshal(s.candidates)
	if err == nil {
		err = os.WriteFile(filepath.Join(*keep, "results.json"), saved, 0o600)
	}
	if err != nil {
		s.t.Error(err)
	}
}
