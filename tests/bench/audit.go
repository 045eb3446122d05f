package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// runAudit measures a search of the audit log, and what the log costs the loads of applications that have one broker and franz-go.
func runAudit(cache *peers.Cache, o options, t *table) {
	for round := range o.rounds {
		for _, kind := range o.kindsInRound(round) {
			if kind != peers.Barnabas && kind != otherBarnabas {
				continue
			}
			newCluster := func(name string, size int) *clusterBench {
				b := o.newCluster(cache, kind, round, t)
				b.dir, b.size, b.forApplications = b.dir+"-"+name, size, true
				return b
			}
			if o.wants("search") {
				measureAuditSearch(newCluster("search", clusterSize))
			}
			for _, a := range auditedApplications() {
				if o.wants(a.name) {
					if err := measureAuditCost(a, newCluster("without", 1), newCluster("with", 1), o.profiles); err != nil {
						t.fail(string(kind), a.name, err)
					}
				}
			}
		}
	}
}

// auditedApplications returns the loads. The last one is the worst case for the audit log, whose cost is the same for each request.
func auditedApplications() []application {
	list := slices.DeleteFunc(slices.Clone(applications), func(a application) bool {
		return !slices.Contains([]string{"orders", "orders-share", "wide", "bulk"}, a.name)
	})
	return append(list, application{name: "unbatched", brokers: 1, partitions: 1, codec: "none", rate: 4000, producers: 4, groups: 2})
}

// auditedBroker is one broker of measureAuditCost.
type auditedBroker struct {
	*clusterBench
	load      load
	adminAddr string
}

// startWithLogins starts a broker whose clients log in. If isAudited is true, it has the audit log of a secure plan, and its topic is
// audited. Otherwise it has no audit log.
func startWithLogins(ctx context.Context, b *clusterBench, a application, isAudited bool) (*auditedBroker, error) {
	ports, err := peers.FreePorts(2)
	if err != nil {
		return nil, err
	}
	started := &auditedBroker{clusterBench: b, adminAddr: fmt.Sprint("127.0.0.1:", ports[1])}
	address, key := fmt.Sprint("127.0.0.1:", ports[0]), filepath.Join(b.dir, "audit.key")
	if err := os.MkdirAll(b.dir, 0o755); err != nil {
		return nil, err
	}
	if _, err := keys.CreateFile(key); err != nil {
		return nil, err
	}
	b.configure = func(_ *cluster.Node, config map[string]string) {
		config["listeners"] += ",SASL_PLAINTEXT://" + address
		config["advertised.listeners"] += ",SASL_PLAINTEXT://" + address
		config["listener.security.protocol.map"] += ",SASL_PLAINTEXT:SASL_PLAINTEXT"
		config["sasl.enabled.mechanisms"] = "PLAIN"
		config["listener.name.sasl_plaintext.plain.sasl.jaas.config"] = `org.apache.kafka.common.security.plain.PlainLoginModule required user_shop="shop";`
		config["barnabas.durable"] = "off" // syncs would make the audit log's share smaller, and the figures noisier
		config["barnabas.admin.listener"] = started.adminAddr
		if isAudited {
			config["barnabas.audit.key.file"] = key
		} else {
			config["barnabas.audit.log.file"] = "off"
		}
	}
	if err := b.open(ctx); err != nil {
		return nil, err
	}
	const topic = "orders"
	_, err = b.admin.CreateTopic(ctx, int32(a.partitions), 1, map[string]*string{"barnabas.audit.access": new(strconv.FormatBool(isAudited))}, topic)
	if err != nil {
		return nil, err
	}
	started.load = load{application: a, addr: address, topic: topic, warm: 3 * time.Second, measure: 4 * b.measure,
		options: func(int, bool) []kgo.Opt {
			return []kgo.Opt{kgo.SASL(plain.Auth{User: "shop", Pass: "shop"}.AsMechanism())}
		}}
	return started, b.awaitInSync(ctx, topic, a.partitions)
}

// measureAuditCost runs a load on two brokers at once, so that the noise of the machine meets both. Two equal brokers can differ by more
// than the audit log costs, so it also takes the audit log's share of a CPU profile. profiles may be empty.
func measureAuditCost(a application, without, with *clusterBench, profiles string) error {
	ctx := context.Background()
	var brokers []*auditedBroker
	for _, b := range []*clusterBench{without, with} {
		defer os.RemoveAll(b.dir)
		defer b.close()
		started, err := startWithLogins(ctx, b, a, b == with)
		if err != nil {
			return err
		}
		brokers = append(brokers, started)
	}
	var running sync.WaitGroup
	var perRecord [2]float64
	var taken [2][]byte
	var errs [2]error
	for i, b := range brokers {
		running.Go(func() { perRecord[i], taken[i], errs[i] = b.measureLoad(ctx) })
	}
	running.Wait()
	if err := errors.Join(errs[:]...); err != nil {
		return err
	}
	with.add(a.name+": without the audit log", "µs/record", perRecord[0])
	with.add(a.name+": with it", "µs/record", perRecord[1])
	with.add(a.name+": difference", "%", 100*(perRecord[1]/perRecord[0]-1))

	if profiles == "" {
		profiles = with.dir
	}
	path := filepath.Join(profiles, fmt.Sprintf("%s-audited-%s.pprof", with.kind, a.name))
	if err := errors.Join(os.MkdirAll(profiles, 0o755), os.WriteFile(path, taken[1], 0o644)); err != nil {
		return err
	}
	ofAudit, all, err := countAuditSamples(path)
	if err != nil {
		return err
	}
	with.add(a.name+": samples in the profile", "", all)
	with.add(a.name+": of those in the audit log", "%", 100*ofAudit/all)
	with.add(a.name+": at most, with 95 % certainty", "%", 100*math.Pow(math.Sqrt(ofAudit+1)+0.98, 2)/all) // of a Poisson distribution
	return nil
}

// measureLoad returns the broker's CPU time for a record in microseconds, and a profile. The broker without an audit log is profiled too,
// because that costs CPU time.
func (b *auditedBroker) measureLoad(ctx context.Context) (perRecord float64, profile []byte, err error) {
	var profiling sync.WaitGroup
	var cpu time.Duration
	var errs [3]error
	begin := func() {
		profiling.Go(func() { profile, errs[0] = takeProfile(b.adminAddr, b.load.measure) })
		first, err := b.sample()
		cpu, errs[1] = -first.CPU, err
	}
	end := func() {
		last, err := b.sample()
		cpu, errs[2] = cpu+last.CPU, err
	}
	r, err := runFranzGo(ctx, b.load, begin, end)
	profiling.Wait()
	if err == nil && r.acknowledged == 0 {
		err = errors.New("no record was acknowledged")
	}
	return float64(cpu.Microseconds()) / float64(r.acknowledged), profile, errors.Join(err, errors.Join(errs[:]...))
}

// countAuditSamples counts the samples of a profile that have a function of the audit log in their stack, and all samples.
func countAuditSamples(path string) (ofAudit, all float64, err error) {
	const focus = `-focus=/broker/audit\.|\)\.Audits?Access$|\)\.auditClose$|connectionHandler\.Authenticated$`
	out, err := exec.Command("go", "tool", "pprof", "-top", "-sample_index=samples", "-nodefraction=0", "-nodecount=100000", focus, path).CombinedOutput()
	found := regexp.MustCompile(`accounting for (\d+), .* of (\d+) total`).FindSubmatch(out)
	if err != nil || found == nil {
		return 0, 0, fmt.Errorf("go tool pprof: %v: %s", err, out)
	}
	_, err = fmt.Sscan(string(found[1])+" "+string(found[2]), &ofAudit, &all)
	return ofAudit, all, err
}
