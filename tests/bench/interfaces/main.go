// Interfaces times the features of Barnabas through each interface: the commands, the imitations of Kafka's scripts, REST, the registry,
// the console, apply and the test broker. It prints the times, their growth with ten times the input, and the ratios that have a goal.
// tests/bench/README.md has the commands.
package main

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/tests/internal/longlink"
	"github.com/barnabas-broker/barnabas/tests/internal/netns"
)

type options struct {
	seed             uint64
	records, entries int
	rounds           int
	parts            []string
	only             *regexp.Regexp
	program, other   string
	printsMarkdown   bool
}

var allParts = []string{"usual", "shapes", "tenfold", "link"}

func main() {
	var o options
	flag.Uint64Var(&o.seed, "seed", rand.Uint64(), "of the inputs; a new one by default")
	flag.IntVar(&o.records, "records", 50_000, "the usual number of records")
	flag.IntVar(&o.entries, "entries", 200, "the usual number of topics, of subjects and of principals")
	flag.IntVar(&o.rounds, "rounds", 1, "runs of each part; the median counts")
	flag.StringVar(&o.other, "other", "", "a git revision or a program to compare with; earlier stands for the one that tests upgrade from")
	flag.BoolVar(&o.printsMarkdown, "markdown", false, "after the part tenfold, print the table of docs/reference/performance.md")
	parts := flag.String("parts", strings.Join(allParts, ","), "the usual size, other shapes of records, ten times the size, and a link of 80 ms")
	only := flag.String("only", "", "a regular expression for the names of the scenarios")
	flag.Parse()
	o.parts = strings.Split(*parts, ",")
	var err error
	o.only, err = regexp.Compile(*only)
	if slices.ContainsFunc(o.parts, func(part string) bool { return !slices.Contains(allParts, part) }) || min(o.records, o.entries, o.rounds) < 1 {
		err = errors.New("the parts are " + strings.Join(allParts, ", ") + ", and the numbers must be positive")
	}
	if err == nil {
		err = o.run()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "interfaces:", err)
		os.Exit(1)
	}
}

func (o options) run() error {
	cache, err := peers.OpenCache(os.Stderr)
	if err != nil {
		return err
	}
	if netns.IsInside() {
		o.program = os.Getenv("BARNABAS_PROGRAM")
		return o.runOverLink(cache)
	}
	if o.program, err = cache.Barnabas(); err != nil {
		return err
	}
	if o.other == "earlier" {
		o.other = peers.EarlierRevision
	}
	if o.other != "" {
		if o.other, err = cache.BarnabasOf(o.other); err != nil {
			return err
		}
	}
	if err := tools.Install(os.Stderr, "kcat", "ip"); err != nil {
		return err
	}
	fmt.Println("seed", o.seed)
	var usual results
	for _, p := range []part{
		{name: "usual", shape: orders, scale: 1, hasEntries: true}, {name: "shapes", shape: wide, scale: 1}, {name: "shapes", shape: texts, scale: 1},
		{name: "tenfold", shape: orders, scale: 10, hasEntries: true},
	} {
		if !slices.Contains(o.parts, p.name) {
			continue
		}
		got, err := o.measure(cache, p)
		if err != nil {
			return err
		}
		if p.name == "usual" {
			usual = got
		}
		got.print(o, p, usual)
		if o.printsMarkdown && p.name == "tenfold" {
			got.printMarkdown(o, o.records*p.scale)
		}
	}
	if !slices.Contains(o.parts, "link") {
		return nil
	}
	if err := os.Setenv("BARNABAS_PROGRAM", o.program); err != nil {
		return err
	}
	return netns.RunInside(append(os.Args[1:], "-seed", fmt.Sprint(o.seed))...)
}

func (o options) runOverLink(cache *peers.Cache) error {
	if err := netns.BringUpLoopback(); err != nil {
		return err
	}
	// With large packets, the kernel hardly grows the receive window of a stream of REST, which then takes several times as long.
	link, err := longlink.Open(longlink.Options{RoundTrip: 80 * time.Millisecond})
	if err != nil {
		return err
	}
	defer link.Close()
	o.other = ""
	p := part{name: "link", shape: orders, scale: 1, hasEntries: true, link: link}
	got, err := o.measure(cache, p)
	if err == nil {
		got.print(o, p, nil)
	}
	return err
}

// part is one table of the output.
type part struct {
	name       string
	shape      shape
	scale      int
	hasEntries bool           // also run the scenarios about topics, subjects and ACLs
	link       *longlink.Link // between the clients and the brokers, or nil
}

// measure runs the scenarios of a part. Each round of each program has new brokers.
func (o options) measure(cache *peers.Cache, p part) (results, error) {
	dir, err := os.MkdirTemp("", "interfaces")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	in, err := writeInputs(dir, o.seed, p.shape, max(1, o.records*p.scale/p.shape.weight), o.entries*p.scale)
	if err != nil {
		return nil, err
	}
	all := recordScenarios()
	if p.hasEntries {
		all = append(all, entryScenarios()...)
	}
	got := results{}
	for range o.rounds {
		if err := runAll(cache, o.program, in, p.link, choose(all, o.only.MatchString), got, ""); err != nil {
			return nil, err
		}
		if o.other == "" {
			continue
		}
		isCompared := func(name string) bool { return o.only.MatchString(name) && isInGoalOfOther(name) }
		if err := runAll(cache, o.other, in, p.link, choose(all, isCompared), got, ofOther); err != nil {
			return nil, fmt.Errorf("the other program: %w", err)
		}
	}
	return got, nil
}

// choose returns the wanted scenarios, and those that these need.
func choose(all []scenario, isWanted func(name string) bool) (chosen []scenario) {
	isNeeded := map[string]bool{}
	for _, s := range slices.Backward(all) {
		if isWanted(s.name) || isNeeded[s.name] {
			isNeeded[s.after] = true
			chosen = slices.Insert(chosen, 0, s)
		}
	}
	return chosen
}
