package kafkatools_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
)

func TestFeaturesChangeOnlyInTheDirectionOfTheAction(t *testing.T) {
	b := brokertest.Start(t)
	shareLevel := regexp.MustCompile(`Feature: share.version +SupportedMinVersion: 0 +SupportedMaxVersion: 2 +FinalizedVersionLevel: (\d) +Epoch: \d+\n`)
	for _, tt := range []struct {
		command string
		code    int
		output  string
		level   string // of share.version, afterwards
	}{
		{"upgrade --feature share.version=1", 0, "share.version is already at 2.\n", "2"},
		{"upgrade --release-version 4.2 --dry-run", 0, "metadata.version is already at 33.\n", "2"},
		{"downgrade --feature share.version=1 --dry-run", 0, "can be downgraded", "2"},
		{"downgrade --feature share.version=1 --feature metadata.version=21", 1, "Unsupported metadata.version downgrade", "2"},
		{"disable --feature share.version", 0, "share.version was disabled.\n", "0"},
		{"downgrade --feature share.version=1", 1, "Its level is 0", "0"},
		{"upgrade --feature share.version=3", 1, "only supports versions 0-2", "0"},
		{"upgrade --feature share.version=1 --feature shared.version=0", 1, "shared.version not found", "0"},
		{"upgrade --feature share.version=1 --feature share.version=2", 1, "more than once", "0"},
		{"upgrade --feature share.version", 1, "Can't parse", "0"},
		{"upgrade --release-version=", 1, "needs a release", "0"},
		{"describe --feature share.version=1", 1, "can't be used with describe", "0"},
		{"--feature share.version=1", 1, "exactly one action", "0"},
		{"upgrade --feature share.version=1 --feature transaction.version=1", 0, "share.version was upgraded to 1.\ntransaction.version is already at 2.\n", "1"},
		{"describe --node-id 1", 0, "FinalizedVersionLevel: 4.4-IV2 ", "1"},
	} {
		r := runOurs("kafka-features", append([]string{"--bootstrap-server", b.Address()}, strings.Fields(tt.command)...), "")
		if r.Code != tt.code || !strings.Contains(r.Stdout+r.Stderr, tt.output) || (r.Code != 0 && r.Stdout != "") {
			t.Errorf("%s: %+v", tt.command, r)
		}
		described := mustRun(t, b, "kafka-features describe", "")
		if m := shareLevel.FindStringSubmatch(described); m == nil || m[1] != tt.level {
			t.Fatalf("after %s, want share.version=%s:\n%s", tt.command, tt.level, described)
		}
	}
}
