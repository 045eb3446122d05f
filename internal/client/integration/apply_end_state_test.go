package integration

import (
	"fmt"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
)

// In each pair the files describe a valid cluster, and some order of the steps passes through an invalid one.
func TestValidEndStateIsReached(t *testing.T) {
	b := brokertest.Start(t, "barnabas.remote.storage.url=file://"+t.TempDir())
	const tiered, least, most = "remote.storage.enable: true, ", "min.compaction.lag.ms", "max.compaction.lag.ms"
	for i, states := range [][2]struct{ cluster, topic string }{
		{{"", tiered + "retention.ms: 30d, local.retention.ms: 3d"}, {"", tiered + "retention.ms: 1d"}},
		{{"", most + ": 1h"}, {"", least + ": 2h"}},
		{{"log.retention.ms: 7d", tiered}, {"log.retention.ms: 30d", tiered + "local.retention.ms: 10d"}},
		{{"log.retention.ms: 7d", tiered + "retention.ms: 60d"}, {"log.retention.ms: 30d", tiered + "local.retention.ms: 10d"}},
		// The topic overrides one new default, and begins to follow another.
		{{"log.cleaner." + most + ": 1h", most + ": 2h"}, {"log.cleaner." + most + ": 9h, log.retention.ms: 1d", least + ": 3h, retention.ms: 30d"}},
	} {
		name := fmt.Sprint("t", i)
		for _, s := range states {
			file := writeFile(t, fmt.Sprintf("{cluster: {%s}, topics: [{name: %s, config: {%s}}]}", s.cluster, name, s.topic))
			barnabas(t, b, 0, "apply", "-f", file, "--prune", "--prefix", name, "--execute", "--confirm", name+",log.retention.ms")
			barnabas(t, b, 0, "apply", "-f", file, "--prune", "--prefix", name, "--check")
		}
	}
}

// Each request of these plans passes a dry run.
func TestInvalidEndStateIsRejectedByThePlan(t *testing.T) {
	b := brokertest.Start(t, secured...)
	barnabas(t, b, 0, "apply", "--execute", "-f", writeFile(t,
		`{topics: [{name: shop.a, partitions: 1}], schemas: [{subject: old, compatibility: NONE, versions: [{text: '"int"'}]}],
		cluster: {log.segment.bytes: 2MB, barnabas.tenant.rules: [shop. max.partitions=10 locked=segment.bytes]}}`))
	const money = `{subject: money, versions: [{text: '{"type":"fixed","name":"M","size":8}'}]}`
	uses := func(name string, version int) string {
		return fmt.Sprintf(`schemas: [%s, {subject: s, versions: [{text: '["null","%s"]', references: [{name: M, subject: money, version: %d}]}]}]`,
			money, name, version)
	}
	for text, want := range map[string]string{
		"topics: [{name: shop.a, partitions: 6}, {name: shop.b, partitions: 6}]":                                            "would have 12 partitions",
		"topics: [{name: shop.a, partitions: 10}, {name: shop.b}]":                                                          "would have 11 partitions",
		"{cluster: {log.cleaner.max.compaction.lag.ms: 1h}, topics: [{name: b, config: {min.compaction.lag.ms: 2h}}]}":      "cannot create topic b",
		"{cluster: {log.cleaner.max.compaction.lag.ms: 1h}, topics: [{name: shop.a, config: {min.compaction.lag.ms: 2h}}]}": "settings of topic shop.a",
		"{cluster: {log.segment.bytes: 4MB}, topics: [{name: shop.b, config: {segment.bytes: 2MB}}]}":                       "locks segment.bytes",
		`schemas: [{subject: s, versions: [{text: '"long"'}, {text: '"int"'}]}]`:                                            "not compatible",
		`schemas: [{subject: old, compatibility: FULL, versions: [{text: '"long"'}]}]`:                                      "not compatible",
		uses("M", 2): "will have no version 2",
		uses("N", 1): "is invalid",
		`schemas: [{subject: s, compatibility: FULL, versions: [{text: '"M"', references: [{name: M, subject: old, version: 2}]}]}]`: "will have no version 2",
	} {
		wantText(t, barnabas(t, b, 1, "apply", "-f", writeFile(t, text)), want)
	}
	barnabas(t, b, 0, "apply", "--execute", "-f", writeFile(t,
		"{cluster: {log.segment.bytes: 4MB}, topics: [{name: shop.a, partitions: 5}, {name: shop.b, partitions: 5}]}"))
}

func TestSchemasAreRegisteredInTheOrderOfTheirReferences(t *testing.T) {
	b := brokertest.Start(t, secured...)
	file := writeFile(t, `
schemas:
- subject: a
  compatibility: NONE
  versions:
  - {text: '{"type":"record","name":"A","fields":[{"name":"b","type":"B"}]}', references: [{name: B, subject: b, version: 1}]}
- subject: b
  compatibility: NONE
  versions:
  - {text: '{"type":"fixed","name":"B","size":8}'}
  - {text: '["null","A"]', references: [{name: A, subject: a, version: 1}]}`)
	barnabas(t, b, 0, "apply", "--execute", "-f", file)
}
