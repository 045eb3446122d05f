package suites

import (
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"testing"
	"time"
)

func write(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "log")
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

const goTest = `=== RUN   TestGood
--- PASS: TestGood (0.01s)
=== RUN   TestBad
=== RUN   TestBad/one
=== RUN   TestBad/one/inner
=== RUN   TestBad/two
--- FAIL: TestBad (1.50s)
    --- FAIL: TestBad/one (0.00s)
        --- FAIL: TestBad/one/inner (0.00s)
    --- PASS: TestBad/two (0.00s)
=== RUN   TestNotHere
=== RUN   TestOther
    other_test.go:7: something else
=== CONT  TestNotHere
    here_test.go:12: no such broker
    panic.go:694: deleting topic
--- SKIP: TestNotHere (0.00s)
=== NAME  TestOther
--- PASS: TestOther (0.01s)
=== RUN   TestHangs
panic: test timed out after 2m0s
`

func TestAGoTestThatDidNotEndHasFailed(t *testing.T) {
	results, err := parseGoTest(write(t, goTest))
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]status{}
	for _, r := range results {
		got[r.Name] = r.Status
		if r.Status == skipped && r.Reason != "no such broker" {
			t.Errorf("the reason of %s is %q", r.Name, r.Reason)
		}
	}
	want := map[string]status{"TestGood": passed, "TestOther": passed, "TestBad": failed, "TestNotHere": skipped, "TestHangs": failed}
	if len(got) != len(want) {
		t.Errorf("%v", got)
	}
	for name, s := range want {
		if got[name] != s {
			t.Errorf("%s: %s, want %s", name, got[name], s)
		}
	}
	if got := results[1].Failures; !slices.Equal(got, []string{"TestBad/one/inner"}) {
		t.Errorf("failures %v", got)
	}
}

func TestAListedSubTestExcusesItselfOnly(t *testing.T) {
	for _, tt := range []struct {
		list []string
		want status
	}{
		{nil, failed},
		{[]string{"TestBad/one/inner"}, listed},
		{[]string{"TestBad/two"}, failed},
		{[]string{"TestBad"}, listed},
	} {
		results, err := parseGoTest(write(t, goTest))
		if err != nil {
			t.Fatal(err)
		}
		o := &outcome{results: results, list: map[string]string{}}
		for _, name := range tt.list {
			o.list[name] = "a reason"
		}
		o.complete(nil, regexp.MustCompile(""))
		for _, r := range o.results {
			if r.Name == "TestBad" && r.Status != tt.want {
				t.Errorf("list %v: %s, want %s", tt.list, r.Status, tt.want)
			}
		}
	}
}

func TestTheSummaryOfLibrdkafkasRunnerIsRead(t *testing.T) {
	states, err := parseTestRunner(write(t, "TEST 20261123 (bare, scenario default) SUMMARY\n"+
		"|\x1b[32m 0001_multiobj                            |     PASSED |   2.402s \x1b[0m|\n"+
		"|\x1b[31m 0011_produce_batch                       |     FAILED |  30.001s \x1b[0m|\x1b[31m it failed\x1b[0m\n"))
	if err != nil {
		t.Fatal(err)
	}
	if r := states["0001_multiobj"]; r.Status != passed || r.Duration.Milliseconds() != 2402 {
		t.Errorf("%+v", r)
	}
	if r := states["0011_produce_batch"]; r.Status != failed || r.Reason != "it failed" {
		t.Errorf("%+v", r)
	}
	states, err = parseTestRunner(write(t, "\x1b[31m### Test \"0061_consumer_lag (do_test:192: with transactions)\" failed at testcpp.h:77:() at Monday: ###\n"+
		"init_transactions() failed\n### Test \"<MAIN>\" failed at test.c:1950:test_wait_exit() at Monday: ###\nno matter\n"))
	if r := states["0061_consumer_lag"]; err != nil || r.Status != failed || r.Reason != "init_transactions() failed" {
		t.Errorf("%+v, %v", r, err)
	}
}

func TestATestThatWasSkippedIsReadWithItsReason(t *testing.T) {
	states, err := parseTestRunner(write(t, "|\x1b[36m 0113_cooperative_rebalance               |    SKIPPED |   0.000s \x1b[0m|\x1b[36m not now\x1b[0m\n"))
	if err != nil {
		t.Fatal(err)
	}
	if r := states["0113_cooperative_rebalance"]; r.Status != skipped || r.Reason != "not now" {
		t.Errorf("%+v", r)
	}
}

func TestAReasonHoldsForTheTestsBelowIt(t *testing.T) {
	list, err := readList(write(t, "# a comment\nTestA  alone\nfor all of them:\n  TestB\n  TestC/one  its own\n\nTestD  alone too\n"))
	want := map[string]string{"TestA": "alone", "TestB": "for all of them", "TestC/one": "its own", "TestD": "alone too"}
	if err != nil || !maps.Equal(list, want) {
		t.Errorf("%v, %v; want %v", list, err, want)
	}
	for _, wrong := range []string{"all:\nTestA\n\nTestB\n", "TestA  one\nTestA  two\n"} {
		if list, err := readList(write(t, wrong)); err == nil {
			t.Errorf("%q is taken for %v", wrong, list)
		}
	}
}

func TestEveryListIsWellFormed(t *testing.T) {
	paths, err := filepath.Glob("*.txt")
	if err != nil || len(paths) == 0 {
		t.Fatalf("no lists: %v", err)
	}
	for _, path := range paths {
		if _, err := readList(path); err != nil {
			t.Error(err)
		}
	}
}

func TestTestsOfLibrdkafkaThatNeedNoBrokerAreLeftOut(t *testing.T) {
	names, err := librdkafkaTests(write(t, `
    _TEST(0001_multiobj, 0),
    _TEST(0004_conf, TEST_F_LOCAL),
    _TEST(0028_long_topicnames,
          TEST_F_KNOWN_ISSUE,
          TEST_BRKVER(0, 9, 0, 0)),
    _TEST(0055_producer_latency, TEST_F_KNOWN_ISSUE_WIN32),
    _TEST(0171_share_consumer_consume, 0, TEST_BRKVER(4, 2, 0, 0)),
    _TEST(8000_idle, TEST_F_MANUAL),
`))
	if want := []string{"0001_multiobj", "0055_producer_latency", "0171_share_consumer_consume"}; err != nil || !slices.Equal(names, want) {
		t.Errorf("%v, %v; want %v", names, err, want)
	}
}

func TestTheReportOfApachesTestsIsRead(t *testing.T) {
	const report = "planned\tATest.good\t0\t\nplanned\tATest.bad\t0\t\nplanned\tATest.hangs\t0\t\nplanned\tATest.late\t0\t\nplanned\tBTest.any\t0\t\n" +
		"begun\tATest.good\t0\t\npassed\tATest.good\t1500\t\n" +
		"begun\tATest.bad/1\t0\t\npassed\tATest.bad/1\t1\t\nbegun\tATest.bad/2\t0\t\nfailed\tATest.bad/2\t1\tclassic: expected 1\n" +
		"skipped\tBTest\t0\tdisabled\nbegun\tATest.hangs\t0\t\npass"
	results, err := parseReport(write(t, report), false)
	if err != nil {
		t.Fatal(err)
	}
	want := []result{
		{Name: "ATest.good", Status: passed, Duration: 1500 * time.Millisecond},
		{Name: "ATest.bad", Status: failed, Duration: 2 * time.Millisecond, Reason: "classic: expected 1", Failures: []string{"ATest.bad/2"}},
		{Name: "ATest.hangs", Status: failed, Reason: "began and did not end"},
		{Name: "ATest.late", Status: failed, Reason: "did not run"},
		{Name: "BTest", Status: failed, Reason: "skipped: disabled"},
	}
	if !reflect.DeepEqual(results, want) {
		t.Errorf("%+v\nwant %+v", results, want)
	}
}

func TestTheClassesOfApachesTestsHaveDifferentNames(t *testing.T) {
	seen := map[string]string{}
	for _, class := range apacheClasses {
		if other, ok := seen[simpleName(class)]; ok {
			t.Errorf("%s and %s have one name on the list of reasons", other, class)
		}
		seen[simpleName(class)] = class
	}
}
