//go:build long

package docs_test

import (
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
		walk.Before("mv cluster", "step ordinary\nroll <<< num.partitions=1\nstep strict\n"),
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

// checkPauses compares the longest time that a record has needed for all applications, in each runbook and in an ordinary rolling
// restart. The restarts of the applications themselves are not measured.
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
	longest, arrived := map[string]time.Duration{}, map[int64]bool{}
	for _, line := range append(read("java"), read("shop")...) {
		if strings.HasPrefix(line, "FAILED") {
			t.Error(line)
		}
		var sent, got int64
		if _, err := fmt.Sscanf(line, "got %d %d", &sent, &got); err == nil && !arrived[sent] && stepAt(sent) == stepAt(got) {
			longest[stepAt(sent)] = max(longest[stepAt(sent)], time.Duration(got-sent)*time.Millisecond)
		}
		arrived[sent] = true
	}
	t.Logf("%d records; the longest times: %v", len(arrived), longest)
	// The longest of nine restarts is usually above the longest of three. A client that loses its session or waits for a
	// timeout needs 30 s or more.
	limit := longest["ordinary"] + max(longest["ordinary"], 10*time.Second)
	for _, name := range []string{"ordinary", "strict", "stolen", "authority"} {
		if longest[name] == 0 || longest[name] > limit {
			t.Errorf("%s: a record has needed %v, and %v in an ordinary rolling restart", name, longest[name], longest["ordinary"])
		}
	}
}
