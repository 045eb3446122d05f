//go:build long

package docs_test

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/internal/testkit/walk"
)

// thiefReads declares the user whose password leaks, and reads with that password.
const thiefReads = `
step stolen
cat > kafka/reports.yaml <<'END'
users: [{name: reports, password: {env: REPORTS}}]
acls: [{principal: User:reports, preset: consumer, topics: [orders], groups: [reports]}]
END
export REPORTS=the-password-that-has-leaked
barnabas apply -f kafka --execute
settings reports $REPORTS > stolen.properties
launch thief barnabas consume orders -C stolen.properties
eventually grep -m 1 '^[0-9]' thief.log
`

// thiefIsCutOff waits until the applications have passed on a new record, which the thief must not have.
const thiefIsCutOff = `
fails barnabas topic list -C stolen.properties
sleep 10
cut_off=$(date +%s%3N)
step stolen
test "$(grep '^[0-9]*$' thief.log | sort -n | tail -n 1)" -lt "$cut_off"
`

// The three runbooks run one after the other on one cluster. testdata/runbooks.sh has its applications.
func TestSecurityRunbooksUnderApplications(t *testing.T) {
	results := prepareApplications(t)
	functions, err := os.ReadFile("testdata/runbooks.sh")
	if err != nil {
		t.Fatal(err)
	}
	strict := insert(t, parse(t, "security.md", "strict"),
		// The runbook has three rolling restarts. The longest pause of only one would usually be shorter by chance.
		walk.Before("mv cluster", "step ordinary\n"+strings.Repeat("roll <<< num.partitions=1\n", 3)+"step strict\n"),
		walk.Before("barnabas acl suggest", "restart_applications strict\n"))
	// runOnMachines would follow the steps that this plan prints.
	strict.Script = strings.Replace(strict.Script, "barnabas cluster plan", "barnabas cluster 'plan'", 1)
	runOnMachines(t, walk.Join(
		walk.Step(string(functions)+`
barnabas cluster plan --hosts kafka-1,kafka-2,kafka-3 --secure=false
sudo_on_running_machines
for topic in orders shipped billed archived; do barnabas topic create $topic --partitions 3; done
touch "$RESULTS/shop"
start_applications
create_connectors
step unmeasured`),
		strict,
		walk.Step(`fails env -u BARNABAS_COMMAND_CONFIG barnabas topic list -b kafka-1:9092
settings shop $SHOP > shop-tool.properties
fails barnabas produce billed denied -C shop-tool.properties`+thiefReads),
		insert(t, parse(t, "security.md", "stolen"), walk.Before("rm kafka/reports.yaml", thiefIsCutOff)),
		walk.Step("step authority"),
		insert(t, parse(t, "security.md", "authority"), walk.Before("sleep", "restart_applications authority\n")),
		walk.Step(`sleep 35
barnabas cluster status --wait 2m
step unmeasured
curl -fsS --noproxy '*' 'http://kafka-9:8083/connectors?expand=status' | fails grep FAILED
stop_applications`)))
	checkPauses(t, results)
}

// prepareApplications puts what testdata/runbooks.sh needs into the environment. It returns the directory of the results.
func prepareApplications(t *testing.T) string {
	tools.Need(t, "java", "mvn", "python3", "curl", "openssl")
	cache, results := peers.CacheFor(t), t.TempDir()
	set := func(name string) func(string, error) {
		return func(value string, err error) {
			if err != nil {
				t.Fatal(err)
			}
			t.Setenv(name, value)
		}
	}
	set("STREAMS_CLASSES")(cache.JavaStreams("4.4.0", "tests/docs/testdata/ShippingAndBilling.java"))
	set("CONNECT_CLASSES")(cache.JavaConnect("tests/compat/mirror/moves/java/ConnectWorker.java"))
	set("PYTHONPATH")(cache.Librdkafka())
	set("TESTDATA")(filepath.Abs("testdata"))
	t.Setenv("JVM", strings.Join(peers.ToolJVM, " ")+" -Dorg.slf4j.simpleLogger.defaultLogLevel=warn")
	t.Setenv("RESULTS", results)
	return results
}

// clientStages are the parts of a record's way. The applications print a line "EVENT RECORD TIME" at the end of each part, and a record
// is the time at which it was produced.
var clientStages = []struct{ client, from, to string }{
	{"librdkafka's producer", "produced", "sent"},
	{"Kafka Streams", "sent", "streamed"},
	{"Streams' commit and Java's consumer", "streamed", "polled"},
	{"Java's producer", "polled", "billed"},
	{"Connect's sink", "billed", "archived"},
	{"Connect's source and librdkafka's consumer", "archived", "got"},
	{"all together", "produced", "got"},
}

// pauseNoise is how much the longest pauses of two equal rolling restarts can differ. A member of a group notices a new coordinator or a
// rebalance at its next heartbeat. It is chance whether that is due at once, or after the whole default of heartbeat.interval.ms.
const pauseNoise = 3 * time.Second

// checkPauses checks that no client pauses longer in a runbook than in ordinary rolling restarts, apart from pauseNoise. The pause of a
// client is the longest time that it has needed for a record. The restarts of the applications themselves are not measured.
func checkPauses(t *testing.T, results string) {
	read := func(name string) []string {
		text, err := os.ReadFile(filepath.Join(results, name))
		if err != nil {
			t.Fatal(err)
		}
		return strings.Split(strings.TrimSpace(string(text)), "\n")
	}
	steps := read("steps")
	stepAt := func(time int64) (name string) {
		for _, line := range steps {
			if began, step, _ := strings.Cut(line, " "); began <= fmt.Sprint(time) {
				name = step
			}
		}
		return name
	}
	events := map[int64]map[string]int64{} // by record, the first time of each event
	for _, line := range append(read("java"), read("shop")...) {
		if strings.HasPrefix(line, "FAILED") {
			t.Error(line)
		}
		var event string
		var record, at int64
		if _, err := fmt.Sscanf(line, "%s %d %d", &event, &record, &at); err != nil {
			continue
		}
		if events[record] == nil {
			events[record] = map[string]int64{"produced": record}
		}
		events[record][event] = cmp.Or(events[record][event], at)
	}
	t.Logf("the longest pauses, of %d records:", len(events))
	t.Logf("%-44s %9s %9s %9s %9s", "client", "ordinary", "strict", "stolen", "authority")
	for _, stage := range clientStages {
		longest := map[string]time.Duration{} // by step
		for record, times := range events {
			if step := stepAt(record); times[stage.from] > 0 && times[stage.to] > 0 && step == stepAt(times["got"]) {
				longest[step] = max(longest[step], time.Duration(times[stage.to]-times[stage.from])*time.Millisecond)
			}
		}
		t.Logf("%-44s %9v %9v %9v %9v", stage.client, longest["ordinary"], longest["strict"], longest["stolen"], longest["authority"])
		for _, step := range []string{"ordinary", "strict", "stolen", "authority"} {
			if pause, isMeasured := longest[step]; !isMeasured {
				t.Errorf("%s: no record was measured for %s", step, stage.client)
			} else if pause > longest["ordinary"]+pauseNoise {
				t.Errorf("%s: a pause of %v for %s, and of %v in ordinary rolling restarts", step, pause, stage.client, longest["ordinary"])
			}
		}
	}
}
