package integration

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/client/apply"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

var pairSeed = flag.Uint64("apply.seed", 0, "the seed of the first pair; 0 chooses one")

// dice makes the choices of one declaration. The second declaration of a pair repeats each choice of the first, except for a
// share of them.
type dice struct {
	random  *rand.Rand
	choices map[string]int
	changes float64
}

func pick[T any](d *dice, name string, options ...T) T {
	if _, isKnown := d.choices[name]; !isKnown || d.random.Float64() < d.changes {
		d.choices[name] = d.random.IntN(len(options))
	}
	return options[d.choices[name]]
}

// join returns the texts that are not empty, with commas.
func join(texts ...string) string {
	return strings.Join(slices.DeleteFunc(texts, func(s string) bool { return s == "" }), ", ")
}

// randomFile returns a declaration whose names begin with P. Its values are near each other's limits.
func randomFile(d *dice) string {
	var topics, users, acls, quotas, subjects []string
	for _, name := range []string{"P.a", "P.b", "P.c"} {
		config := join(
			pick(d, name+" retention", "", "", "retention.ms: 1d", "retention.ms: 30d", "retention.ms: -1"),
			pick(d, name+" policy", "", "", "cleanup.policy: compact", "cleanup.policy: [compact, delete]"),
			pick(d, name+" least lag", "", "", "", "min.compaction.lag.ms: 1h", "min.compaction.lag.ms: 3h"),
			pick(d, name+" most lag", "", "", "max.compaction.lag.ms: 2h", "max.compaction.lag.ms: 4h"),
			pick(d, name+" audit", "", "", "barnabas.audit.access: true"))
		fields := join("name: "+name, pick(d, name+" partitions", "", "partitions: 1", "partitions: 2", "partitions: 3"),
			pick(d, name+" replicas", "", "replicas: 1", "replicas: 1", "replicas: 2"), "config: {"+config+"}")
		topics = append(topics, pick(d, name, "", "{"+fields+"}", "{"+fields+"}"))
	}
	var principals []string
	for _, name := range []string{"P.u", "P.v"} {
		fields := join("name: "+name, "password: {env: BILLING}", pick(d, name+" mechanisms", "", "mechanisms: [SCRAM-SHA-256]"),
			pick(d, name+" iterations", "iterations: 4096", "iterations: 4097"))
		if name == "P.u" || pick(d, name, true, false) {
			users, principals = append(users, "{"+fields+"}"), append(principals, name)
		}
		limits := join("request_percentage: "+pick(d, name+" share", "1", "12.5"), pick(d, name+" rate", "", "producer_byte_rate: 1MB"))
		quotas = append(quotas, pick(d, name+" quota", "", "{user: "+name+", limits: {"+limits+"}}"))
	}
	for i := range 4 {
		name, principal := fmt.Sprint("acl ", i), []string{"P.u", "P.u", "P.v", "other"}[i]
		resource := pick(d, name+" own", "topics: [P.a]", "topics: ['P.*']", "groups: [P.g]")
		foreign := pick(d, name+" foreign", "", "", "topics: ['*']", "cluster: true", "groups: [bank]")
		if slices.Contains(principals, principal) {
			resource = cmp.Or(foreign, resource)
		}
		fields := join("principal: 'User:"+principal+"'", resource, pick(d, name+" operations", "operations: [Describe]", "operations: [All]"),
			pick(d, name+" deny", "", "", "deny: true"), pick(d, name+" hosts", "", "hosts: [10.0.0.1]"))
		acls = append(acls, pick(d, name, "", "{"+fields+"}", "{"+fields+"}"))
	}
	plain := func(kind string) string {
		return `{text: '{"type":"record","name":"T","fields":[{"name":"n","type":"` + kind + `"}]}'}`
	}
	using := func(version string) string {
		return `{text: '["null","T"]', references: [{name: T, subject: P.t, version: ` + version + `}]}`
	}
	for _, name := range []string{"P.s", "P.t"} {
		versions := join(pick(d, name+" first", "", "", plain("int")), pick(d, name+" last", plain("int"), plain("long"), plain("long"), plain("double")))
		if name == "P.s" {
			versions = pick(d, name+" reference", versions, versions, versions, using("1"), using("1"), using("2"))
		}
		level := pick(d, name+" level", "NONE", "NONE", "BACKWARD", "BACKWARD_TRANSITIVE", "FULL")
		subjects = append(subjects, "{subject: "+name+", compatibility: "+level+", versions: ["+versions+"]}")
	}
	cluster := join("log.retention.ms: "+pick(d, "default retention", "2d", "7d"), "log.cleaner.max.compaction.lag.ms: "+pick(d, "default lag", "2h", "9h", "9h"),
		"barnabas.tenant.rules: [P. "+pick(d, "rule", "max.partitions=4", "max.partitions=6", "max.topics=2", "min.replicas=2", "max.topics=9")+"]")
	return fmt.Sprintf("cluster: {%s}\ntopics: [%s]\nusers: [%s]\nacls: [%s]\nquotas: [%s]\nschemas: [%s]\n",
		cluster, join(topics...), join(users...), join(acls...), join(quotas...), join(subjects...))
}

// meaning lists what a declaration says of the names with a prefix, without passwords. It has a topic's partitions and replicas
// only if the files have them. Schemas are never deleted, so it has only the last version of each subject.
func meaning(d, files *apply.Declaration, prefix string) []string {
	facts := map[string]string{}
	for key, v := range d.Settings {
		facts[key] = v.Text
	}
	for _, t := range d.Topics {
		var stated apply.Topic
		if i := slices.IndexFunc(files.Topics, func(f apply.Topic) bool { return f.Name == t.Name }); i >= 0 {
			stated = files.Topics[i]
		}
		facts["topic "+t.Name] = fmt.Sprint(t.Partitions*min(stated.Partitions, 1), t.Replicas*min(stated.Replicas, 1))
		for key, v := range t.Config {
			facts["topic "+t.Name+" "+key] = v.Text
		}
	}
	for _, c := range d.Credentials {
		facts[c.Login.String()] = fmt.Sprint(cmp.Or(c.Iterations, ops.ScramDefaultIterations))
	}
	for _, a := range d.ACLs {
		facts[ops.FormatACL(&a.Binding)] = ""
	}
	for _, q := range d.Quotas {
		facts[q.QuotaKey.String()] = fmt.Sprint(q.Value)
	}
	for _, l := range d.Levels {
		facts["level "+l.Subject] = l.Level.String()
	}
	for _, s := range d.Schemas {
		facts["latest "+s.Subject] = fmt.Sprint(s.Schema.Schema, s.Schema.References)
	}
	var lines []string
	for _, key := range slices.Sorted(maps.Keys(facts)) {
		lines = append(lines, strings.ReplaceAll(key+": "+facts[key], prefix, "P."))
	}
	return lines
}

// pairRun applies the declarations of one pair.
type pairRun struct {
	t      *testing.T
	b      *brokertest.Broker
	prefix string
	counts map[string]int
}

func (r *pairRun) args(file string, more ...string) []string {
	return append([]string{"apply", "-f", file, "--prune", "--prefix", r.prefix}, more...)
}

// execute reports whether the plan passes. It must then be executed, and the cluster must agree.
func (r *pairRun) execute(file string) bool {
	r.t.Helper()
	code, out := runCommand(r.t, r.b, r.args(file, "-o", "json")...)
	if code == 1 && strings.Contains(out, "kafka.yaml:") {
		return false
	}
	var plan apply.Plan
	if err := json.Unmarshal([]byte(out), &plan); code != 0 || err != nil || strings.Contains(out, "is checked only") {
		r.t.Fatalf("the plan exits with %d: %v\n%s", code, err, out)
	}
	r.counts["changes"] += len(plan.Changes)
	r.counts["changes of replicas"] += strings.Count(out, "records are copied")
	barnabas(r.t, r.b, 0, r.args(file, "--execute", "--confirm="+strings.Join(plan.Unconfirmed(nil), ","))...)
	barnabas(r.t, r.b, 0, r.args(file, "--check")...)
	return true
}

// wantSameMeaning compares an export with a file.
func (r *pairRun) wantSameMeaning(file string) {
	r.t.Helper()
	files := read(r.t, file)
	exported := read(r.t, writeFile(r.t, barnabas(r.t, r.b, 0, "export", "--prefix", r.prefix)))
	exported.Settings = read(r.t, writeFile(r.t, barnabas(r.t, r.b, 0, "export", "--no-schemas"))).Settings
	if got, want := meaning(exported, files, r.prefix), meaning(files, files, r.prefix); !slices.Equal(got, want) {
		r.t.Fatalf("--check agrees, but the export means\n%s\nand the files\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// If the plan from one declaration to another passes, --execute passes, and --check then agrees. If --check agrees, an export
// means the same as the files.
func TestRandomPairsOfDeclarations(t *testing.T) { testRandomPairs(t, 12) }

func testRandomPairs(t *testing.T, pairs int) {
	b := brokertest.StartCluster(t, 2, secured[0], secured[1], "barnabas.http.listeners=HTTP://127.0.0.1:0", "barnabas.audit.topic=audit")[0]
	first, counts := cmp.Or(*pairSeed, rand.Uint64()>>16), map[string]int{}
	t.Logf("-apply.seed %d", first)
	for seed := first; counts["pairs"] < pairs; seed++ {
		passed := t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			r := &pairRun{t: t, b: b, prefix: fmt.Sprint("p", seed, "."), counts: counts}
			d := &dice{random: rand.New(rand.NewPCG(seed, 0)), choices: map[string]int{}}
			from := randomFile(d)
			d.changes = []float64{0.02, 0.05, 0.2, 1}[d.random.IntN(4)]
			to := randomFile(d)
			defer func() {
				if t.Failed() {
					t.Logf("from:\n%s\nto:\n%s", from, to)
				}
			}()
			file := func(text string) string { return writeFile(t, strings.ReplaceAll(text, "P.", r.prefix)) }
			if !r.execute(file(from)) {
				counts["first declarations rejected"]++
				return
			}
			counts["pairs"]++
			second := file(to)
			if code, _ := runCommand(t, b, r.args(second, "--check")...); code == 0 {
				counts["agreed at once"]++
				r.wantSameMeaning(second)
			} else if r.execute(second) {
				counts["executed"]++
				r.wantSameMeaning(second)
			}
			// The users go last, because a prune finds their other ACLs only while they are declared.
			for _, text := range []string{"users: [{name: P.u, password: {env: BILLING}}, {name: P.v, password: {env: BILLING}}]", "{}"} {
				if !r.execute(file(text)) {
					t.Fatal("the cluster cannot be emptied")
				}
			}
		})
		if !passed || counts["first declarations rejected"] > pairs*10+100 {
			t.Fatalf("after %v", counts)
		}
	}
	t.Log(counts)
}
