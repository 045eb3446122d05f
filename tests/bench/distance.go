package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
	"github.com/barnabas-broker/barnabas/tests/internal/longlink"
	"github.com/barnabas-broker/barnabas/tests/internal/netns"
)

// The round trips between the three nodes.
const (
	betweenCities    = 20 * time.Millisecond
	betweenZones     = 2 * time.Millisecond
	betweenNearZones = time.Millisecond
)

// distance is what is measured at one round trip.
type distance struct {
	roundTrip    time.Duration
	transactions []transactionLoad
	steadyRates  []int // records a second
	hasHighest   bool  // the highest rate is measured
}

// cityRates descend to rates at which both brokers leave minIdlePercent of two cores idle.
var cityRates = []int{300, 100, 25, 10}

var distances = []distance{
	{roundTrip: betweenCities, steadyRates: cityRates, hasHighest: true,
		transactions: []transactionLoad{backToBackTransactions, wideTransactions, manyTransactions, pausedTransactions, singleTransactions}},
	{roundTrip: betweenZones, steadyRates: []int{300}, hasHighest: true},
	{roundTrip: betweenNearZones, transactions: []transactionLoad{backToBackTransactions, pausedTransactions}},
}

// tunedApache is Apache Kafka with tunedSettings, or with those of configureForBill.
const (
	tunedSuffix = "-tuned"
	tunedApache = publishedApache + tunedSuffix
)

const clusterSecret = "the secret of the cluster of a benchmark"

// closedBarnabas is a closed cluster on three ZooKeeper servers, which are near to all brokers. Only -distance knows it.
const closedBarnabas peers.Kind = "barnabas-zookeeper"

// tunedSettings are what an operator gives Apache Kafka for a long link. A socket buffer of -1 is sized by the kernel, which
// lets it grow to megabytes. A fixed size would be cut to net.core.rmem_max, which is about 200 KB on many systems.
var tunedSettings = map[string]string{
	"socket.send.buffer.bytes":            "-1",
	"socket.receive.buffer.bytes":         "-1",
	"replica.socket.receive.buffer.bytes": "-1",
	"replica.fetch.max.bytes":             "8388608",
	"num.replica.fetchers":                "4",
}

// programOf returns the kind that package peers starts for a kind of this command.
func programOf(kind peers.Kind) peers.Kind {
	return peers.Kind(strings.TrimSuffix(string(kind), tunedSuffix))
}

// The loads at a distance. The producers of highestOrders offer more than the brokers take.
var (
	steadyOrders  = application{partitions: 12, codec: "zstd", producers: 1, groups: 1}
	highestOrders = application{partitions: 1, codec: "none", rate: 400_000, producers: 8, linger: 10 * time.Millisecond}
)

func steadyName(roundTrip time.Duration, rate int) string {
	return fmt.Sprint("steady-", rate, "-", roundTrip)
}

func highestName(roundTrip time.Duration) string { return fmt.Sprint("highest-", roundTrip) }

func (d distance) scenarios() (list []clusterScenario) {
	for _, rate := range d.steadyRates {
		name := steadyName(d.roundTrip, rate)
		list = append(list, clusterScenario{name, fmt.Sprint(rate, " records a second, from the producer to a consumer"),
			func(ctx context.Context, b *clusterBench) error { return b.steadyLatency(ctx, name, rate) }})
	}
	list = append(list, writeScenario(writeName(d.roundTrip), d.roundTrip))
	for _, l := range d.transactions {
		list = append(list, l.scenario(d.roundTrip))
	}
	if d.hasHighest {
		name := highestName(d.roundTrip)
		list = append(list, clusterScenario{name, "the highest rate of one partition",
			func(ctx context.Context, b *clusterBench) error { return b.highestRate(ctx, name) }})
	}
	return list
}

func (o options) wantsTransactions(d distance) bool {
	return slices.ContainsFunc(d.transactions, func(l transactionLoad) bool { return o.wants(l.nameAt(d.roundTrip)) })
}

func allDistanceScenarios() (all []clusterScenario) {
	for _, d := range distances {
		all = append(all, d.scenarios()...)
	}
	return all
}

// runDistances has measureDistances run in a network namespace.
func runDistances(cache *peers.Cache, o options, t *table) {
	if !slices.ContainsFunc(allDistanceScenarios(), func(s clusterScenario) bool { return o.wants(s.name) }) {
		return
	}
	if os.Geteuid() != 0 || unix.Access("/dev/net/tun", unix.W_OK) != nil {
		fmt.Fprintln(os.Stderr, "skipped: the nodes at a distance need root and /dev/net/tun")
		return
	}
	if slices.ContainsFunc(distances, o.wantsTransactions) { // the namespace cannot download the client
		if _, err := cache.JavaStreams(publishedApache.Version(), transactionsSource); err != nil {
			t.fail("the client", "distance", err)
			return
		}
	}
	o.distance = true
	measureInOwnNetwork(cache, o, t, "distance")
}

// measureInOwnNetwork runs this program with the flag of a mode in a network namespace, and takes over its figures.
func measureInOwnNetwork(cache *peers.Cache, o options, t *table, mode string) {
	path := filepath.Join(o.dir, mode+".json")
	err := runInOwnNetwork(cache, o, "-publish=false", "-page-rows=false", "-"+mode,
		"-brokers", o.brokers, "-only", o.only, "-dir", o.dir, "-json", path)
	var data []byte
	if err == nil {
		data, err = os.ReadFile(path)
	}
	var figures []*figure
	if err == nil {
		err = json.Unmarshal(data, &figures)
	}
	if err != nil {
		t.fail("the network", mode, err)
	}
	t.figures = append(t.figures, figures...)
}

// measureDistances writes its figures, and the errors of scenarios, to the file of -json.
func measureDistances(cache *peers.Cache, o options) error {
	if err := netns.BringUpLoopback(); err != nil {
		return err
	}
	var t table
	for round := range o.rounds {
		for _, d := range distances {
			if err := measureDistance(cache, o, &t, round, d); err != nil {
				t.fail("the link", d.roundTrip.String(), err)
			}
		}
	}
	return writeJSON(o.out, t.figures)
}

// measureDistance measures a new cluster of each kind at one distance.
func measureDistance(cache *peers.Cache, o options, t *table, round int, d distance) error {
	scenarios := slices.DeleteFunc(d.scenarios(), func(s clusterScenario) bool { return !o.wants(s.name) })
	if len(scenarios) == 0 {
		return nil
	}
	farHost, closeLink, err := startLink(d.roundTrip)
	if err != nil {
		return err
	}
	defer closeLink()
	warmUp := clusterScenario{name: "warm-up", run: func(ctx context.Context, b *clusterBench) error { return b.warmUpCompiler(ctx, o.wantsTransactions(d)) }}
	for _, kind := range slices.DeleteFunc(o.kindsInRound(round), isFloor) {
		list := repeatEach(scenarios, o.repeats(kind, round))
		if len(list) == 0 {
			continue
		}
		fmt.Fprintf(os.Stderr, "round %d: three of %s, %v apart\n", round+1, kind, d.roundTrip)
		b := o.newCluster(cache, kind, round, t)
		b.forApplications = true
		b.configure = func(n *cluster.Node, config map[string]string) { configureFarNode(kind, n, config, farHost) }
		if kind.IsApache() {
			list = slices.Insert(list, 0, warmUp)
		}
		b.run(context.Background(), list)
	}
	return nil
}

// configureFarNode has clients reach a node over loopback, and the other nodes at farHost.
func configureFarNode(kind peers.Kind, n *cluster.Node, config map[string]string, farHost string) {
	near, controller, far := n.Port, n.ControllerPort, n.SparePorts[0]
	config["controller.quorum.voters"] = strings.ReplaceAll(config["controller.quorum.voters"], "127.0.0.1", farHost)
	config["listeners"] = fmt.Sprintf("PLAINTEXT://127.0.0.1:%d,FAR://:%d,CONTROLLER://:%d", near, far, controller)
	config["advertised.listeners"] += fmt.Sprintf(",FAR://%s:%d", farHost, far)
	config["listener.security.protocol.map"] += ",FAR:PLAINTEXT"
	if kind == closedBarnabas {
		delete(config, "controller.quorum.voters")
		config["listeners"] = fmt.Sprintf("PLAINTEXT://127.0.0.1:%d,FAR://:%d", near, far)
		config["advertised.listeners"] = fmt.Sprintf("PLAINTEXT://127.0.0.1:%d,FAR://%s:%d", near, farHost, far)
		config["listener.security.protocol.map"] = "PLAINTEXT:PLAINTEXT,FAR:PLAINTEXT"
	}
	config["inter.broker.listener.name"] = "FAR"
	config["broker.rack"] = fmt.Sprint("zone", n.ID)
	config["min.insync.replicas"] = "2"
	maps.Copy(config, internalTopicDefaults)
	if kind == tunedApache {
		maps.Copy(config, tunedSettings)
	}
	if !kind.IsApache() {
		config["barnabas.cluster.secret"] = clusterSecret
	}
}

// startLink runs holdLink in another process, and returns the address that leads through the link. In this process, packets
// would wait for the goroutines and the garbage collector of the clients.
func startLink(roundTrip time.Duration) (farHost string, closeLink func(), err error) {
	cmd := exec.Command("/proc/self/exe", "-hold-link", roundTrip.String())
	cmd.Stderr = os.Stderr
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return "", nil, err
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return "", nil, err
	}
	if err := cmd.Start(); err != nil {
		return "", nil, err
	}
	closeLink = func() {
		stdin.Close()
		cmd.Wait()
	}
	if _, err := fmt.Fscanln(stdout, &farHost); err != nil {
		closeLink()
		return "", nil, fmt.Errorf("open the link: %w", err)
	}
	return farHost, closeLink, nil
}

// holdLink opens a link, prints its address, and keeps it until the standard input ends.
func holdLink(roundTrip time.Duration) error {
	link, err := longlink.Open(longlink.Options{RoundTrip: roundTrip, MTU: longlink.LargePackets})
	if err != nil {
		return err
	}
	defer link.Close()
	fmt.Println(link.DialHost)
	_, err = io.Copy(io.Discard, os.Stdin)
	return err
}

// warmUpCompiler gives the compiler of Apache Kafka a load before the first measurement.
func (b *clusterBench) warmUpCompiler(ctx context.Context, withTransactions bool) error {
	a := steadyOrders
	a.rate = 1000
	_, err := b.runFarLoad(ctx, a, b.warm)
	if err != nil || !withTransactions {
		return err
	}
	l := backToBackTransactions
	l.jobs = 12 // three would mostly wait for the link
	_, err = l.run(ctx, b, b.warm)
	return err
}

func (b *clusterBench) steadyLatency(ctx context.Context, name string, rate int) error {
	a := steadyOrders
	a.rate = rate
	r, err := b.runFarLoad(ctx, a, 3*time.Second) // the group forms in this time
	if err != nil {
		return err
	}
	if r.read == 0 {
		return fmt.Errorf("%d records were acknowledged and none was read", r.acknowledged)
	}
	b.add(name+": p50", "ms", ms(r.p50))
	b.add(name+": p99", "ms", ms(r.p99))
	return nil
}

func (b *clusterBench) highestRate(ctx context.Context, name string) error {
	r, err := b.runFarLoad(ctx, highestOrders, 4*time.Second) // the windows of TCP grow in this time
	if err != nil {
		return err
	}
	if r.acknowledged == 0 {
		return fmt.Errorf("no record was acknowledged in %v", 2*b.measure)
	}
	const keySize = 8
	events, size := orderEvents(), 0
	for _, e := range events {
		size += keySize + len(e)
	}
	b.add(name, "MB/s", mb(r.acknowledged*int64(size)/int64(len(events)))/(2*b.measure).Seconds())
	return nil
}

// runFarLoad runs a load on a topic of its own. It measures for twice -measure, as the loads of applications do.
func (b *clusterBench) runFarLoad(ctx context.Context, a application, warm time.Duration) (loadResult, error) {
	topic, err := b.spreadTopic(ctx, a.partitions)
	if err != nil {
		return loadResult{}, err
	}
	l := load{application: a, addr: b.brokers[0].Addr, topic: topic, warm: warm, measure: 2 * b.measure}
	r, err := runFranzGo(ctx, l, b.table.idle.begin, b.table.idle.end)
	if err != nil {
		return r, err
	}
	return r, b.deleteTopic(ctx, topic)
}
