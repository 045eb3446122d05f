package cli_test

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/brokertest"
)

// The source keeps records for a year, by a setting in its file. The target has the default of a week.
func TestRestoreAndCopyKeepRecordsOrStop(t *testing.T) {
	t.Parallel()
	from, to := oneBroker(t, "log.retention.hours=8760"), oneBroker(t, "log.retention.hours=168")
	settingsOf := func(o *operator, topic string) string { return o.run(0, "config", "describe", "topic", topic) }
	expectSetting := func(topic, key, value string) {
		t.Helper()
		if got := settingsOf(to, topic); !regexp.MustCompile(regexp.QuoteMeta(key) + `\W+` + value + `\b`).MatchString(got) {
			t.Errorf("%s lacks %s=%s:\n%s", topic, key, value, got)
		}
	}

	from.run(0, "produce", "ledger", "--timestamp", "-30d", "old")
	dir := from.backup("ledger")
	to.expect("retention of restored: retention.ms=31536000000", to.run(0, "restore", dir, "ledger", "--as", "restored", "-x"))
	from.run(0, "copy", "ledger", "--to", to.bootstrap)
	for _, topic := range []string{"restored", "ledger"} {
		expectSetting(topic, "retention.ms", "31536000000")
	}

	// An existing topic keeps its week.
	to.run(0, "topic", "create", "existing")
	before := settingsOf(to, "existing")
	for _, flags := range [][]string{nil, {"-x"}, {"-x", "--retention", "forever"}} {
		out := to.run(1, append([]string{"restore", dir, "ledger", "--as", "existing"}, flags...)...)
		to.expect("retention.ms=604800000 in the target would at once delete its records from before", out)
		to.expect("barnabas topic alter existing", out)
	}
	to.expectRun("consume existing --from-beginning --exit", 0, "", "is empty")
	to.expect("warning: existing: retention.ms=604800000", to.run(0, "restore", dir, "ledger", "--as", "existing", "-x", "--accept-loss"))
	to.expect(before, settingsOf(to, "existing"))

	// These records have expired in the source too.
	from.run(0, "topic", "create", "expired", "-c", "retention.ms=1d")
	from.run(0, "produce", "expired", "--timestamp", "-30d", "old")
	dir = from.backup("expired")
	to.expect("Add --retention 38d to keep all for another week, or --retention forever; or add --accept-loss.", to.run(1, "restore", dir, "-x"))
	from.expect("--accept-loss", from.run(1, "copy", "expired", "--to", to.bootstrap))
	to.run(1, "restore", dir, "expired", "-x", "--retention", "29d")
	to.run(1, "topic", "describe", "expired")
	to.run(0, "restore", dir, "expired", "--as", "longer", "-x", "--retention", "38d")
	expectSetting("longer", "retention.ms", "3283200000")
	from.run(0, "copy", "expired", "--to", to.bootstrap, "--retention", "forever")
	expectSetting("expired", "retention.ms", "-1")
	for _, value := range []string{"0", "-2", "soon", ""} {
		to.run(2, "restore", dir, "--retention", value)
	}

	// Both topics have 3 MB of records, but one has only some kilobytes of batches.
	var noise strings.Builder
	for noise.Len() < 3_000_000 {
		for range 40 {
			noise.WriteString(rand.Text())
		}
		noise.WriteByte('\n')
	}
	for topic, lines := range map[string]string{"noise": noise.String(), "zeros": strings.Repeat(strings.Repeat("0", 999)+"\n", 3000)} {
		file := filepath.Join(t.TempDir(), topic)
		if err := os.WriteFile(file, []byte(lines), 0o600); err != nil {
			t.Fatal(err)
		}
		from.run(0, "topic", "create", topic, "-c", "retention.bytes=100KB", "-c", "segment.bytes=1MB")
		from.run(0, "produce", topic, "--file", file, "-z", "zstd")
	}
	dir = from.backup("noise", "zeros")
	to.run(0, "restore", dir, "zeros")
	to.expect("retention.bytes=102400 in the target would at once delete its oldest records", to.run(1, "restore", dir, "noise"))
	to.expect("retention.bytes=-1", to.run(0, "restore", dir, "noise", "--retention", "forever"))

	to.brokers[0].Advance(10 * time.Minute) // retention runs
	for _, topic := range []string{"restored", "ledger", "longer", "expired"} {
		to.expectRun("consume "+topic+" --from-beginning --exit", 0, "old", "")
	}
	to.expectRun("consume existing --from-beginning --exit", 0, "", "have expired")
}

func TestRestoreStopsAtOtherLossesInAnExistingTopic(t *testing.T) {
	t.Parallel()
	from, to := oneBroker(t), oneBroker(t)
	from.run(0, "topic", "create", "ledger", "-c", "retention.ms=-1")
	from.run(0, "produce", "ledger", "--timestamp", "-2d", "-K", ":", "k:1", "k:2")
	to.run(0, "topic", "create", "compacted", "-c", "cleanup.policy=compact")
	to.expect("cleanup.policy=compact in the target", to.run(1, "restore", from.backup("ledger"), "ledger", "--as", "compacted", "-x"))

	// The records begin in a segment that the topic has already, so no whole segment of slack is left.
	to.run(0, "topic", "create", "small", "-c", "retention.ms=-1", "-c", "retention.bytes=10")
	to.run(0, "produce", "small", "first")
	from.run(0, "produce", "small", "more than ten bytes")
	from.expect("retention.bytes=10 in the target", from.run(1, "copy", "small", "--to", to.bootstrap, "--append"))

	// The restore itself brings the default that would delete the records.
	from.run(0, "config", "set", "cluster", "log.retention.ms=3600000")
	to.run(0, "topic", "create", "ledger")
	to.expect("retention.ms=3600000 in the target", to.run(1, "restore", from.backup("ledger"), "-x"))
}

func TestRestoreAndCopyKeepTheTimesOfAppends(t *testing.T) {
	t.Parallel()
	from, to := oneBroker(t), oneBroker(t, "log.message.timestamp.type=LogAppendTime")
	state := func(o *operator, topic string) string {
		return o.run(0, "consume", topic, "--from-beginning", "--exit", "-f", `%T %v\n`) + o.run(0, "config", "describe", "topic", topic)
	}
	from.run(0, "topic", "create", "own", "-c", "message.timestamp.type=LogAppendTime")
	from.run(0, "produce", "own", "a", "b")
	from.run(0, "produce", "plain", "--timestamp", "-1h", "a")
	from.run(0, "copy", "plain", "--to", to.bootstrap)
	to.expect(from.run(0, "consume", "plain", "--from-beginning", "--exit", "-f", `%T %v\n`), state(to, "plain"))
	to.expect("LogAppendTime  broker's file", state(to, "plain"))

	// The first run is interrupted, and leaves the topic with CreateTime.
	dir := from.backup("own")
	to.brokers[0].AddRule(brokertest.Rule{API: "Produce", Count: 1, Error: "INVALID_RECORD", After: true})
	to.run(1, "restore", dir, "own", "-x")
	to.run(0, "restore", dir, "own", "-x")
	to.expect(state(from, "own"), state(to, "own"))
	to.expect("2 records already there", to.run(0, "restore", dir, "own", "-x"))

	to.run(0, "topic", "create", "existing")
	to.expect("would replace the timestamps", to.run(1, "restore", dir, "own", "--as", "existing", "-x"))
	to.run(0, "restore", dir, "own", "--as", "existing", "-x", "--accept-loss")
}
