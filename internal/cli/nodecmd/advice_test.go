package nodecmd

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// advice runs the commands that an open incident suggests. It takes them from the incident's text, as an operator does.
type advice struct {
	t *testing.T
	incident.Incident
	server func() *node.Node // returns nil while the node is stopped
	check  func()            // makes the node look for incidents
	words  []string          // pairs of a placeholder and its value
}

// advice waits for an incident of a kind, which a space and the first words of its key may follow. It calls each before each look.
func (n *watched) advice(key incident.Kind, each ...func()) advice {
	n.t.Helper()
	return awaitAdvice(n.t, key, func() *node.Node { return n.server }, func() {
		for _, do := range each {
			do()
		}
		n.check()
	})
}

func awaitAdvice(t *testing.T, key incident.Kind, server func() *node.Node, check func()) advice {
	t.Helper()
	a := advice{t: t, server: server, check: check}
	testkit.Eventually(t, "the incident "+string(key), func() error {
		open := a.open()
		i := slices.IndexFunc(open, func(i incident.Incident) bool {
			return strings.HasPrefix(string(i.Kind)+" "+i.Key+" ", string(key)+" ")
		})
		if i < 0 {
			return fmt.Errorf("open are %+v", open)
		}
		a.Incident = open[i]
		return nil
	}, testkit.Within(2*time.Minute), testkit.Every(50*time.Millisecond))
	return a
}

func (a advice) open() []incident.Incident {
	a.check()
	a.server().Watch().Refresh(a.t.Context())
	return a.server().Watch().Open()
}

func (a advice) awaitEnd() {
	a.t.Helper()
	testkit.Eventually(a.t, "the end of the incident "+a.Headline, func() bool {
		return !incident.Contains(a.open(), a.Kind, a.Key)
	}, testkit.Within(2*time.Minute), testkit.Every(50*time.Millisecond))
}

// with fills in a placeholder.
func (a advice) with(placeholder, value string) advice {
	a.words = append([]string{placeholder, value}, a.words...)
	return a
}

// run runs the suggested command that begins with command. It expects an exit code, the texts in the output, and that all
// records stay.
func (a advice) run(command string, code int, texts ...string) {
	a.t.Helper()
	before := a.logStarts()
	a.execute(a.find(command), code, texts)
	after := a.logStarts()
	for name, start := range before {
		if now, exists := after[name]; !exists || now != start {
			a.t.Errorf("%s has deleted records of %s", a.find(command), name)
		}
	}
}

// confirm runs a command again with --execute, after run has shown its plan.
func (a advice) confirm(command string) {
	a.t.Helper()
	a.execute(a.find(command)+" --execute", 0, nil)
}

func (a advice) find(command string) string {
	a.t.Helper()
	_, rest, found := strings.Cut(a.Advice, "`barnabas "+command)
	if !found {
		a.t.Fatalf("the advice has no command %q: %s", command, a.Advice)
	}
	rest, _, _ = strings.Cut(rest, "`")
	return strings.NewReplacer(a.words...).Replace(command + rest)
}

func (a advice) execute(line string, code int, texts []string) {
	a.t.Helper()
	environment := map[string]string{}
	if server := a.server(); server != nil {
		environment["BARNABAS_BOOTSTRAP"] = server.Broker().Listeners()[0].Address
	}
	var out strings.Builder
	args, streams := strings.Fields(line), cli.Streams{Stdout: &out, Stderr: &out, Getenv: func(name string) string { return environment[name] }}
	got := cli.Run(args, streams, Commands(args, streams, "test")...)
	a.t.Logf("barnabas %s\n%.3000s", line, &out)
	if got != code {
		a.t.Fatalf("exit code %d, not %d", got, code)
	}
	for _, text := range texts {
		if !strings.Contains(out.String(), text) {
			a.t.Errorf("the output has no %q", text)
		}
	}
}

// logStarts applies the retention, and returns the start offset of each partition on the node.
func (a advice) logStarts() map[protocol.TopicPartition]int64 {
	server, starts := a.server(), map[protocol.TopicPartition]int64{}
	if server == nil {
		return nil
	}
	image := server.Store().Image()
	for t := range image.Topics() {
		for i := range int32(len(t.Partitions)) {
			name := protocol.TopicPartition{Topic: t.Name, Partition: i}
			if l := server.Broker().Parts().Logs.Get(name); l != nil {
				l.DeleteOldSegments()
				starts[name] = max(l.LogStartOffset(), image.RemoteLog(metadata.PartitionID{TopicID: t.ID, Partition: i}).StartOffset)
			}
		}
	}
	return starts
}

// testsOfAdvice names the test that runs each suggested command. The key has the declaration with the advice, and the
// beginning of the command as the test gives it to [advice.run].
var testsOfAdvice = map[string]string{
	"Advice: config delete broker":                           "TestAdviceForDifferingSettingsAndALostQuorum",
	"Advice: config set cluster":                             "TestAdviceForDifferingSettingsAndALostQuorum",
	"Incident: doctor":                                       "TestAdviceForADamagedFile",
	"Incidents: doctor":                                      "TestAdviceForAFailingAndALostStore",
	"Incidents: remote status":                               "TestAdviceForAFailingAndALostStore",
	"Problems: topic describe --unavailable":                 "TestAdviceForLostBrokers",
	"Problems: topic describe --under-replicated":            "TestAdviceForLostBrokers",
	"checkBudget: group delete":                              "TestAdviceForTooManyGroups",
	"checkBudget: group list":                                "TestAdviceForTooManyGroups",
	"checkCertificates: cert server":                         "TestAdviceForAnExpiringCertificate",
	"checkConnectionFlood: config describe broker":           "TestAdviceForAFloodOfConnections",
	"checkConnectionFlood: config set cluster":               "TestAdviceForAFloodOfConnections",
	"checkClosedListeners: config delete broker":             "TestListenerOpensWithItsDynamicSettings",
	"checkInternalCleanup: config set topic":                 "TestInternalTopicWithoutCompactionIsReported",
	"checkDirs: cluster can-restart":                         "TestAdviceForAFailedDirectory",
	"checkRebalances: group describe":                        "TestMemberThatKeepsDroppingOutIsNamed",
	"checkDeadLetters: topic describe":                       "TestAdviceForWaitingDeadLetters",
	"checkDeadLetters: config delete group":                  "TestAdviceForWaitingDeadLetters",
	"findFewReplicas: cluster reassign":                      "TestClusterKeepsSeveralCopiesByDefault",
	"findFewReplicas: config set topic":                      "TestClusterKeepsSeveralCopiesByDefault",
	"findUnderMinISR: config set cluster":                    "TestClusterKeepsSeveralCopiesByDefault",
	"checkHeldSettings: config set cluster":                  "TestMissingRetentionIsHeld",
	"checkHeldTopics: config set topic":                      "TestRetentionThatARecoveryLosesIsHeld",
	"checkHeldTopics: config set cluster":                    "TestHoldOutlastsAMissingLineAndReachesOtherBrokers",
	"checkHeldTopics: config set broker":                     "TestRetentionOfABrokerThatARecoveryLosesIsHeld",
	"checkGivenUp: consume":                                  "TestGivenUpJobIsReported",
	"checkHangingTransactions: cluster hanging-transactions": "TestHangingTransactionIsReportedAndEnded",
	"checkInternalTopics: cluster reassign":                  "TestAllViewsAgreeOnAnIncident",
	"checkQuorum: cluster recover":                           "TestAdviceForDifferingSettingsAndALostQuorum",
	"checkQuorum: doctor":                                    "TestAdviceForDifferingSettingsAndALostQuorum",
	"checkSavedTails: kafka-dump-log.sh":                     "TestAdviceForLostBrokers",
	"checkSettingsDrift: cluster remove":                     "TestAdviceForUnknownSettings",
	"describePlacementRisk: cluster balance":                 "TestAdviceForReplicasInOneRack",
	"describeStuck: consume":                                 "TestLogNamesAStuckConsumer",
	"describeEmpty: group describe":                          "TestGroupThatLosesItsConsumersIsNamed",
	"describeEmpty: group delete":                            "TestGroupThatLosesItsConsumersIsNamed",
	"describeSkip: topic offsets":                            "TestSkippedRecordsAreReported",
	"describeLag: group describe":                            "TestGroupThatFallsBehindIsNamed",
	"blameTimestamps: config set topic":                      "TestLossByWrongTimestampsIsSummedAndExplained",
	"describeFullWindow: config set group":                   "TestFullWindowIsReported",
	"describeRisk: config set topic":                         "TestAdviceForUnreadRecordsNearRetention",
	"describeStuck: group describe":                          "TestLogNamesAStuckConsumer",
	"describeReconnector: client list":                       "TestClientThatReconnectsForEachRecordIsNamed",
	"fewerSegmentsAdvice: config set topic":                  "TestAdviceForAFullDisk",
	"fewerSegmentsAdvice: remote status":                     "TestAdviceForAFullDisk",
	"fewerSegmentsAdvice: topic delete-records":              "TestAdviceForAFullDisk",
	"findMetadataProblems: cluster drain":                    "TestAdviceForLostBrokers",
	"findMetadataProblems: cluster elect":                    "TestAdviceForLostBrokers",
	"findMetadataProblems: topic describe --unavailable":     "TestAdviceForLostBrokers",
	"behindAdvice: topic describe --under-replicated":        "TestAdviceForLostBrokers",
	"freeSpaceAdvice: cluster log-dirs":                      "TestAdviceForAFullDisk",
	"keyAdvice: key rotate":                                  "TestLostKeyOfACommandIsReportedUntilARotationSavesTheCluster",
	"logControllerMove: cluster status":                      "", // an event, and no incident
	"lossIncident: topic accept-loss":                        "TestDamageWithoutACopyStopsReadersUntilItIsGivenUp",
	"lossIncidents: remote accept-loss":                      "TestAdviceForAFailingAndALostStore",
	"Incidents: mirror describe":                             "TestAdviceForAMirror",
	"topicIncident: mirror delete":                           "TestAdviceForAMirror",
	"topicIncident: mirror failover":                         "TestAdviceForAMirror",
	"topicIncident: mirror undo":                             "TestAdviceForAMirror",

	"summarizeCluster: config delete cluster": "", // a limit that the operator has set, and no incident

	// It needs ZooKeeper. TestOpenZnodesAreReportedAndProtected in tests/compat/zookeeper runs it.
	"ProtectZnodesAdvice: security protect-znodes": "",

	// It needs ZooKeeper. TestDeletionThatWaitsForABrokerIsReportedAndEnded in tests/compat/zookeeper runs it.
	"checkDeletions: cluster remove": "",

	// A half-broken node needs root. Each case in tests/faults/gray runs this command at another broker.
	"checkQuorum: cluster status": "",
}

func TestEachSuggestedCommandHasATest(t *testing.T) {
	tests, err := filepath.Glob("*_test.go")
	if err != nil {
		t.Fatal(err)
	}
	run := map[string]bool{}
	for _, path := range tests {
		inspectDeclarations(t, path, func(declaration string, n ast.Node) {
			if command, isRun := firstArgument(n, "run"); isRun {
				run[declaration+": "+command] = true
			}
		})
	}
	suggested := suggestedCommands(t)
	for _, key := range slices.Sorted(maps.Keys(testsOfAdvice)) {
		before := len(suggested)
		suggested = slices.DeleteFunc(suggested, func(s string) bool { return strings.HasPrefix(s+" ", key+" ") })
		if len(suggested) == before {
			t.Errorf("no incident suggests %q any more", key)
		}
		_, command, _ := strings.Cut(key, ": ")
		if test := testsOfAdvice[key]; test != "" && !run[test+": "+command] {
			t.Errorf("%s does not run %q", test, key)
		}
	}
	for _, s := range suggested {
		t.Errorf("no test runs %q: add one to testsOfAdvice, or remove the advice", s)
	}
}

// suggestedCommands returns the beginning of each command in the sources that write advice, after its declaration.
func suggestedCommands(t *testing.T) (all []string) {
	sources := []string{"../../../broker/drift/compare.go", "../../node/next_start.go"}
	err := filepath.WalkDir("../..", func(path string, _ fs.DirEntry, err error) error {
		folder := filepath.Base(filepath.Dir(path))
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		text, err := os.ReadFile(path)
		if folder == "health" || strings.Contains(string(text), "{Kind: incident.Kind") {
			sources = append(sources, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	quoted := regexp.MustCompile("`(?:barnabas )?([a-z][^`]*)")
	for _, path := range sources {
		inspectDeclarations(t, path, func(declaration string, n ast.Node) {
			if command, isCall := firstArgument(n, "Command"); isCall {
				all = append(all, declaration+": "+strings.TrimPrefix(command, "barnabas "))
			}
			for _, match := range quoted.FindAllStringSubmatch(stringOf(n), -1) {
				all = append(all, declaration+": "+match[1])
			}
		})
	}
	return all
}

// inspectDeclarations calls visit for each node of each function, constant and variable of a file.
func inspectDeclarations(t *testing.T, path string, visit func(declaration string, n ast.Node)) {
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	ast.Inspect(file, func(top ast.Node) bool {
		var name string
		switch top := top.(type) {
		case *ast.FuncDecl:
			name = top.Name.Name
		case *ast.ValueSpec:
			name = top.Names[0].Name
		default:
			return true
		}
		for n := range ast.Preorder(top) {
			visit(name, n)
		}
		return false
	})
}

// firstArgument returns the string with which n calls a function or a method.
func firstArgument(n ast.Node, function string) (string, bool) {
	call, isCall := n.(*ast.CallExpr)
	if !isCall || len(call.Args) == 0 {
		return "", false
	}
	name, _ := call.Fun.(*ast.Ident)
	if method, isMethod := call.Fun.(*ast.SelectorExpr); isMethod {
		name = method.Sel
	}
	return stringOf(call.Args[0]), name != nil && name.Name == function
}

func stringOf(n ast.Node) (text string) {
	if literal, isLiteral := n.(*ast.BasicLit); isLiteral && literal.Kind == token.STRING {
		text, _ = strconv.Unquote(literal.Value)
	}
	return text
}
