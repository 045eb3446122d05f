// Command bench measures Barnabas and Apache Kafka beside each other in one run and prints
// one table of their figures and ratios.
//
//	go run ./tests/bench -publish ...           measures the rows of the manual's tables, and writes them; see pages.go
//	go run ./tests/bench -render                writes the pages again from the saved figures, and measures nothing
//	go run ./tests/bench                        Apache 4.4.0, Barnabas, and the floor
//	go run ./tests/bench -brokers barnabas      Barnabas alone
//	go run ./tests/bench -rounds 3 -fill 10     three rounds each, 10 GB for the kill -9 restart
//	go run ./tests/bench -only idle,produce-16k some scenarios
//	go run ./tests/bench -durability -rounds 5 -measure 2s   all on their defaults, so only Barnabas and the floor sync
//	go run ./tests/bench -applications          real clients with the loads of applications, on one broker and on three
//	go run ./tests/bench -audit                 a search of the audit log beside grep with jq, and what the log costs applications
//	go run ./tests/bench -busy                  a light application beside busy work, on a broker with one core
//	go run ./tests/bench -mirror                a mirror beside MirrorMaker 2
//	go run ./tests/bench -link -other v1.2.3 -brokers barnabas,barnabas-other   mirrors of two revisions over long links
//	go run ./tests/bench -distance              three nodes that are 20, 2 and 1 ms apart: latency, highest rate, transactions
//	go run ./tests/bench -zones                 three nodes in three racks: the bytes between them, and in the object store
//	go run ./tests/bench -gray -rounds 3        one of three nodes is half broken: when all partitions take writes again
//	go run ./tests/bench -scale -nodes 40 -partitions 8000 -brokers barnabas   what a large cluster costs
//	go run ./tests/bench -page-rows -other v1.2.3 -brokers barnabas,barnabas-other   all rows of make bench; writes no page
//	go run ./tests/bench -cluster               three brokers of each, topics with three replicas
//	go run ./tests/bench -cluster -only refill -fill 3   one of three brokers with 3 GB is emptied
//	go run ./tests/bench -tiering -fill 10      reads from an object store, and an emptied broker with tiered topics
//	go run ./tests/bench -other ../old/bin/barnabas -brokers barnabas,barnabas-other   two trees
//
// The machine's own noise is large: only figures of one run can be compared. With more
// rounds the order of the brokers is turned around in every second one, and the table gives
// the median and the range. What takes minutes (groups, many partitions, and kill -9) is measured
// in the first round only, except with -publish and -page-rows. No figure fails the command, but a scenario that ends with an error does.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/netns"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// options are the flags of the command.
type options struct {
	brokers, only         string
	rounds                int
	warm, measure         time.Duration
	equalRate             int
	partitions            int
	fill, fillS3          float64
	rate                  string
	other, image          string
	dir, out              string
	reuseApache           bool
	cluster, zookeeper    bool
	applications, tiering bool
	mirror, link, zones   bool
	distance, scale       bool
	gray, grayInside      bool
	busy, durability      bool
	audit                 bool
	busyClient            string
	nodes                 int
	profiles              string
	holdLink, syncDelay   time.Duration
	pageRows              bool // also set by -publish
	publish               bool
	list, render          bool
	settings              map[string]string
}

func parseFlags() (options, error) {
	o := options{settings: map[string]string{}}
	flag.StringVar(&o.brokers, "brokers", "apache-4.4.0,barnabas,floor",
		"what to measure, parted by commas: barnabas, apache-3.9.2, apache-4.3.1, apache-4.4.0, floor; with -distance and -zones also "+
			string(tunedApache))
	flag.IntVar(&o.rounds, "rounds", 1, "how often to go through all brokers")
	flag.DurationVar(&o.warm, "warm", 25*time.Second, "load before the first measurement of Apache's brokers, whose compiler needs it; the others get a fifth")
	flag.DurationVar(&o.measure, "measure", 5*time.Second, "how long each load is measured")
	flag.IntVar(&o.equalRate, "equal-rate", 3000, "requests a second of the scenario equal-rate, and records a second of bill")
	flag.IntVar(&o.partitions, "partitions", 10_000, "partitions of the scenario with many")
	flag.Float64Var(&o.fill, "fill", 1, "GB on disk when the broker is killed; with -cluster: on each broker in the scenarios grow and refill")
	flag.StringVar(&o.rate, "rate", "", "in the scenario grow: --rate of barnabas cluster balance, such as 50MB; Apache's brokers have no such limit")
	flag.StringVar(&o.other, "other", "", "program or git revision of another Barnabas, which -brokers calls barnabas-other")
	flag.StringVar(&o.image, "image", "", "archive that make image has written: the scenario start runs Barnabas in a container of it, as root")
	flag.StringVar(&o.only, "only", "", "scenarios to run, parted by commas; all by default")
	flag.StringVar(&o.dir, "dir", "", "where the brokers keep their data; a new folder in the system's place for temporary files by default")
	flag.StringVar(&o.out, "json", "", "also write all figures to this file")
	flag.BoolVar(&o.reuseApache, "reuse-apache", false,
		"for one broker, -applications, -busy, -distance and -zones: start and warm up Apache Kafka once for all rounds")
	flag.BoolVar(&o.applications, "applications", false, "measure the loads of applications, and the crash of a node")
	flag.BoolVar(&o.durability, "durability", false, "measure what the syncs of the default cost, beside the floor and the disk alone")
	flag.BoolVar(&o.audit, "audit", false, "measure the audit log: the scenario search, and its cost for orders, orders-share, wide, bulk and unbatched")
	flag.BoolVar(&o.busy, "busy", false, "measure a light application beside busy work, on a broker with one core; needs two cores, taskset and chrt")
	flag.StringVar(&o.busyClient, "busy-client", "", "for -busy itself: run the clients that this JSON describes")
	flag.BoolVar(&o.mirror, "mirror", false, "measure a mirror, beside MirrorMaker 2 with a target of Apache Kafka")
	flag.BoolVar(&o.link, "link", false, "measure how fast a mirror copies -fill GB from Apache Kafka over long links")
	flag.BoolVar(&o.distance, "distance", false, "measure three nodes that are far from each other; needs root and /dev/net/tun")
	flag.DurationVar(&o.holdLink, "hold-link", 0, "for -distance itself: keep a link with this round trip open until the standard input ends")
	flag.BoolVar(&o.zones, "zones", false, "measure the bytes between three racks, which barnabas compresses; needs root")
	flag.BoolVar(&o.gray, "gray", false, "measure three nodes of which one is half broken; needs root")
	flag.BoolVar(&o.grayInside, "gray-inside", false, "for -gray itself: measure one scenario in the namespaces of this process")
	flag.BoolVar(&o.scale, "scale", false, "measure the CPU time of -nodes brokers: idle, for the creation of -partitions, and idle with them")
	flag.IntVar(&o.nodes, "nodes", 40, "with -scale: how many brokers; three of them are controllers too")
	flag.StringVar(&o.profiles, "profiles", "", "a folder for CPU profiles: of each load of -durability or -audit, or of two nodes in each phase of -scale")
	flag.BoolVar(&o.pageRows, "page-rows", false, "measure the scenarios of "+performancePage+" on -brokers, each in every round, and write no page")
	flag.BoolVar(&o.tiering, "tiering", false, "measure tiered storage with -fill GB in a directory; the broker barnabas-s3 uses SeaweedFS over HTTPS")
	flag.Float64Var(&o.fillS3, "fill-s3", 0, "with -tiering: the most GB for barnabas-s3; 0 is -fill")
	flag.BoolVar(&o.cluster, "cluster", false, "measure clusters of three brokers")
	flag.BoolVar(&o.zookeeper, "zookeeper", false, "with -cluster: keep the metadata in ZooKeeper, and measure the controller with -partitions")
	flag.DurationVar(&o.syncDelay, "sync-delay", 0, "with -applications, -durability, -cluster and -distance: add this time to each sync")
	flag.BoolVar(&o.list, "list", false, "list the scenarios and end")
	flag.BoolVar(&o.publish, "publish", false, "measure the tables of "+performancePage+" and README.md, and write them; needs root")
	flag.BoolVar(&o.render, "render", false, "write both pages from their saved figures, and end")
	flag.Func("set", "KEY=VALUE for all brokers of -cluster, -applications, -durability, -busy, -distance, -zones, -scale; repeatable", func(text string) error {
		key, value, ok := strings.Cut(text, "=")
		if !ok {
			return errors.New("it is not KEY=VALUE")
		}
		o.settings[key] = value
		return nil
	})
	flag.Parse()
	if o.other == "" && strings.Contains(o.brokers, string(otherBarnabas)) {
		return o, fmt.Errorf("%s needs -other", otherBarnabas)
	}
	if !o.applications && !o.cluster && !o.tiering && strings.Contains(o.brokers, string(encryptedBarnabas)) {
		return o, fmt.Errorf("%s needs -applications, -cluster or -tiering", encryptedBarnabas)
	}
	if !o.tiering && strings.Contains(o.brokers, string(s3Barnabas)) {
		return o, fmt.Errorf("%s needs -tiering", s3Barnabas)
	}
	if !o.distance && strings.Contains(o.brokers, string(closedBarnabas)) {
		return o, fmt.Errorf("%s needs -distance", closedBarnabas)
	}
	if o.fill < 0.001 {
		return o, errors.New("-fill is 0.001 at least")
	}
	if !o.distance && !o.zones && !o.pageRows && strings.Contains(o.brokers, string(tunedApache)) {
		return o, fmt.Errorf("%s needs -distance, -zones or -page-rows", tunedApache)
	}
	if o.scale && (o.nodes <= clusterSize || o.partitions < 1) {
		return o, fmt.Errorf("-scale needs more than %d -nodes, and -partitions", clusterSize)
	}
	if o.profiles != "" && !o.scale && !o.durability && !o.audit {
		return o, errors.New("-profiles needs -scale, -durability or -audit")
	}
	if o.syncDelay != 0 && (o.syncDelay < 0 || !(o.applications || o.durability || o.cluster || o.distance)) {
		return o, errors.New("-sync-delay needs a positive time, and -applications, -durability, -cluster or -distance")
	}
	if !o.publish && !o.pageRows {
		return o, nil
	}
	return o.withRowsOfPage()
}

// withRowsOfPage chooses the brokers and scenarios of -publish and -page-rows.
func (o options) withRowsOfPage() (options, error) {
	var err error
	flag.Visit(func(f *flag.Flag) {
		otherModes := []string{"applications", "durability", "busy", "mirror", "link", "cluster", "tiering", "image", "distance", "scale", "gray",
			"zones", "audit"}
		isOtherMode := slices.Contains(otherModes, f.Name)
		if o.publish && (isOtherMode || slices.Contains([]string{"brokers", "only", "page-rows"}, f.Name)) {
			err = fmt.Errorf("-publish chooses what is measured and cannot be used with -%s", f.Name)
		} else if isOtherMode {
			err = fmt.Errorf("-page-rows chooses the scenarios and cannot be used with -%s", f.Name)
		}
	})
	o.pageRows, o.only = true, cmp.Or(o.only, publishedScenarios())
	if !o.publish {
		return o, err
	}
	if os.Geteuid() != 0 {
		return o, errors.New("-publish needs root")
	}
	o.brokers = string(publishedApache + "," + peers.Barnabas + "," + floorKind)
	if o.other != "" { // it is printed, and not published
		o.brokers += "," + string(otherBarnabas)
	}
	return o, err
}

// wants reports whether a scenario is to run.
func (o options) wants(name string) bool {
	return o.only == "" || slices.Contains(strings.Split(o.only, ","), name)
}

// kindsInRound returns the brokers in the order of a round, which is counted from 0.
func (o options) kindsInRound(round int) []peers.Kind {
	var kinds []peers.Kind
	for name := range strings.SplitSeq(o.brokers, ",") {
		if kind := peers.Kind(name); kind != tunedApache || o.distance || o.zones { // its settings matter only there
			kinds = append(kinds, kind)
		}
	}
	if round%2 == 1 {
		slices.Reverse(kinds)
	}
	return kinds
}

// repeats returns how often each scenario runs on a kind of broker in a round.
func (o options) repeats(kind peers.Kind, round int) int {
	switch {
	case !o.reuseApache || !kind.IsApache():
		return 1
	case round == 0:
		return o.rounds
	}
	return 0
}

// repeatEach returns a list that has each element count times in a row.
func repeatEach[T any](list []T, count int) (repeated []T) {
	for _, element := range list {
		for range count {
			repeated = append(repeated, element)
		}
	}
	return repeated
}

func (o options) fillBytes() int64 { return int64(o.fill * 1e9) }

func run() error {
	o, err := parseFlags()
	if err != nil {
		return err
	}
	if o.list {
		listScenarios()
		return nil
	}
	if o.holdLink > 0 {
		return holdLink(o.holdLink)
	}
	if o.busyClient != "" {
		return runClientJob(context.Background(), o.busyClient)
	}
	if o.grayInside {
		return measureGray(o)
	}
	cache, err := peers.OpenCache(os.Stderr)
	if err != nil {
		return err
	}
	if o.render {
		return republish(cache.Root)
	}
	if o.other != "" {
		if o.other, err = cache.BarnabasOf(o.other); err != nil {
			return err
		}
	}
	if o.distance && netns.IsInside() {
		return measureDistances(cache, o)
	}
	if (o.link || o.zones) && !netns.IsInside() {
		return runInOwnNetwork(cache, o)
	}
	if o.dir == "" {
		if o.dir, err = os.MkdirTemp("", "barnabas-bench-"); err != nil {
			return err
		}
		defer os.RemoveAll(o.dir)
	}
	var r results
	if o.publish {
		if r, err = describeRun(cache, o); err != nil {
			return err
		}
	}
	var t table
	if o.pageRows && o.wants(fastBill.name) {
		measureInOwnNetwork(cache, o, &t, "zones")
		if err := t.failures(); err != nil {
			return err
		}
	}
	runModes(cache, o, &t)
	t.print(os.Stdout)
	if o.out != "" { // also after a failure, which must not cost the other figures
		if err := writeJSON(o.out, t.figures); err != nil {
			return err
		}
	}
	r.Figures = slices.DeleteFunc(slices.Clone(t.figures), func(f *figure) bool { return f.Broker == string(otherBarnabas) })
	if err := t.failures(); err != nil {
		return err
	}
	if !o.publish {
		return nil
	}
	r.warnOfBusyMachine()
	return r.publish(cache.Root)
}

// runModes measures what the flags have chosen.
func runModes(cache *peers.Cache, o options, t *table) {
	if o.durability || o.pageRows {
		runDurability(cache, o, t)
	}
	if o.applications || o.pageRows {
		runApplications(cache, o, t)
	}
	if o.busy || o.pageRows {
		runBusy(cache, o, t)
	}
	if o.distance || o.pageRows {
		runDistances(cache, o, t)
	}
	switch {
	case o.audit:
		runAudit(cache, o, t)
	case o.tiering:
		runTiering(cache, o, t)
	case o.mirror:
		runMirrors(cache, o, t)
	case o.link:
		runLinks(cache, o, t)
	case o.zones:
		runZones(cache, o, t)
	case o.cluster:
		runClusters(cache, o, t)
	case o.gray:
		runGray(cache, o, t)
	case o.scale:
		runScale(cache, o, t)
	case !o.applications && !o.busy && !o.distance && !o.durability:
		runBrokers(cache, o, t)
	}
}

// runBrokers measures single brokers of each kind, one after the other. With -publish it stops at the first scenario
// that fails, because nothing is written then.
func runBrokers(cache *peers.Cache, o options, t *table) {
	for round := range o.rounds {
		for _, name := range o.kindsInRound(round) {
			repeats := o.repeats(name, round)
			if repeats == 0 {
				continue
			}
			b := &bench{cache: cache, kind: name, dir: filepath.Join(o.dir, fmt.Sprintf("%s-%d", name, round)),
				other: o.other, image: o.image, warm: o.warm, measure: o.measure, rate: o.equalRate, partitions: o.partitions, fillBytes: o.fillBytes(), table: t}
			if !b.kind.IsApache() {
				b.warm /= 5
			}
			fmt.Fprintf(os.Stderr, "round %d: %s\n", round+1, name)
			b.prepare()
			for _, s := range repeatEach(scenarios, repeats) {
				if !o.wants(s.name) || (isFloor(b.kind) && !s.floor) || (s.once && round > 0 && !o.pageRows) {
					continue
				}
				start := time.Now()
				t.idle.begin()
				if err := s.run(context.Background(), b); err != nil {
					t.fail(string(b.kind), s.name, err)
					if o.publish {
						b.close()
						return
					}
				}
				fmt.Fprintf(os.Stderr, "  %-16s %5.1f s\n", s.name, time.Since(start).Seconds())
			}
			b.close()
		}
	}
}

func listScenarios() {
	for _, s := range scenarios {
		fmt.Printf("%-16s %s\n", s.name, s.about)
	}
	for _, s := range append(applicationScenarios(1), applicationScenarios(clusterSize)...) {
		fmt.Printf("%-16s %s (-applications)\n", s.name, s.about)
	}
	for _, s := range slices.Concat(durabilityScenarios, verificationScenarios) {
		fmt.Printf("%-16s %s (-durability)\n", s.name, s.about)
	}
	for _, s := range busyScenarios {
		fmt.Printf("%-16s a light application %s (-busy)\n", s.name, s.label)
	}
	for _, s := range allDistanceScenarios() {
		fmt.Printf("%-16s %s (-distance)\n", s.name, s.about)
	}
	for _, s := range clusterScenarios {
		fmt.Printf("%-16s %s (-cluster)\n", s.name, s.about)
	}
	for _, s := range changeScenarios {
		fmt.Printf("%-16s %s (-cluster -only %[1]s)\n", s.name, s.about)
	}
	for _, s := range grayScenarios {
		fmt.Printf("%-16s %s (-gray)\n", s.name, s.about)
	}
	for _, s := range tieringScenarios {
		fmt.Printf("%-16s %s (-tiering)\n", s.name, s.about)
	}
	for _, l := range zoneLoads {
		fmt.Printf("%-16s %s (-zones)\n", l.name, l.label)
	}
	for _, s := range linkScenarios {
		fmt.Printf("%-16s %s (-link)\n", s.name, s.about)
	}
	for _, s := range zooKeeperScenarios {
		fmt.Printf("%-16s %s (-cluster -zookeeper)\n", s.name, s.about)
	}
}

func writeJSON(path string, value any) error {
	data, err := json.MarshalIndent(value, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(data, '\n'), 0o644)
}
