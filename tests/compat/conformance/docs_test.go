//go:build peers

package conformance

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/protocol/schema"
)

// writeDocs writes what was run and what differs, and why.
func writeDocs(opts options, playings []playing, seen map[peers.Kind]*transcripts, explained map[string]int, unexplained int, calm []string) error {
	var b strings.Builder
	b.WriteString("# Conformance\n\n<!-- Written by TestConformance in tests/compat/conformance with -update. Do not edit. -->\n\n")
	b.WriteString("Every response of Barnabas beside the responses of Apache Kafka to the same bytes. To repeat it, run\n" +
		"`go test -tags peers,long -timeout 5h ./tests/compat/conformance -run '^TestConformance$'`.\n\n")
	byHand := map[string]bool{}
	for _, p := range playings {
		if !strings.HasPrefix(p.script.name, "generated: ") {
			byHand[p.script.name] = true
		}
	}
	fmt.Fprintf(&b, "%d scripts by hand, each in all versions of the API that it is about, and generated requests (seed %d).\n\n", len(byHand), opts.seed)
	b.WriteString("| broker | scripts and versions played | exchanges | of them generated | time |\n|---|---|---|---|---|\n")
	for _, kind := range slices.Sorted(maps.Keys(seen)) {
		fmt.Fprintf(&b, "| %s | %d | %d | %d | %v |\n",
			kind, len(seen[kind].events), seen[kind].exchanges(), seen[kind].generated(), seen[kind].whole.Round(time.Second))
	}
	fmt.Fprintf(&b, "\nDifferences without an explanation: %d.\n", unexplained)
	if len(calm) > 0 {
		b.WriteString("\nScripts that differed and, played twice more while nothing else ran, did not: ")
		b.WriteString(strings.Join(calm, "; ") + ".\n")
	}
	b.WriteString("\n## What was asked\n\n")
	b.WriteString("Exchanges by API and version, those of Barnabas; in brackets the versions that no Apache of this run serves. ‘Others’ are\n" +
		"versions beyond what the broker serves, keys that no API has, and APIs between brokers.\n\n")
	counts := map[int16]map[string]int{}
	others, ways := 0, map[string]int{}
	for name, events := range seen[peers.Barnabas].events {
		for _, e := range events {
			if way, _, ok := strings.Cut(e.Asked, ", "); ok && strings.HasPrefix(name, "generated: ") {
				ways[way]++
			}
			if strings.HasPrefix(name, "generated: keys") {
				others++
				continue
			}
			i := strings.LastIndex(e.Label, " v")
			if e.Key < 0 || i < 0 {
				continue
			}
			if counts[e.Key] == nil {
				counts[e.Key] = map[string]int{}
			}
			counts[e.Key][e.Label[i+2:]]++
		}
	}
	b.WriteString("| key | API | version: exchanges |\n|---|---|---|\n")
	for _, key := range slices.Sorted(maps.Keys(counts)) {
		fmt.Fprintf(&b, "| %d | %s |", key, schema.Lookup(key).Name)
		for v := range int16(30) {
			n := counts[key][fmt.Sprint(v)]
			if n == 0 {
				continue
			}
			served := false
			for _, kind := range opts.peers {
				served = served || seen[kind].target.serves(key, v)
			}
			format := " %d: %d"
			if !served {
				format = " (%d: %d)"
			}
			fmt.Fprintf(&b, format, v, n)
		}
		b.WriteString(" |\n")
	}
	fmt.Fprintf(&b, "| | others | %d |\n", others)
	b.WriteString("\nThe generated ones by what is special about them (‘twice’: something is named a second time):\n\n| requests | what |\n|---|---|\n")
	for _, way := range slices.Sorted(maps.Keys(ways)) {
		fmt.Fprintf(&b, "| %d | %s |\n", ways[way], way)
	}
	appendAPIVersions(&b, opts, seen)
	b.WriteString("\n## What differs, and why\n\nTimes counts single fields.\n\n| times | difference |\n|---|---|\n")
	whys := slices.SortedFunc(maps.Keys(explained), func(a, b string) int { return cmp.Compare(a, b) })
	for _, why := range whys {
		fmt.Fprintf(&b, "| %d | %s |\n", explained[why], strings.ReplaceAll(why, "|", "\\|"))
	}
	b.WriteString(deliberateDifferences)
	b.WriteString(`
## What is made equal before comparing

Ids that a broker makes (topics, members, producers, fetch sessions, the cluster), times within an hour of now, hosts, ports,
data directories and disk sizes. Ids keep their identity: the same id must come back in the same places. Lists that Apache
takes out of hash maps, or shuffles, are sorted: topics and partitions of Metadata, members of groups, offsets of a group,
configuration keys, the responses of Produce, DeleteRecords and OffsetCommit, results of DeleteTopics, DeleteGroups and
AlterReplicaLogDirs, quotas, the metrics that a client is asked for.
`)
	return os.WriteFile(opts.docs, []byte(b.String()), 0o644)
}

// deliberateDifferences is the section of the page on the behaviour of Apache Kafka that Barnabas does not copy.
const deliberateDifferences = `
## Where Barnabas does not follow Apache Kafka 4.4.0 on purpose

The scripts above show only some of these cases. Go tests cover each of them.

| case | Apache Kafka 4.4.0 | Barnabas |
|---|---|---|
| A new producer's first batch gets a retriable error (KAFKA-15591) | appends the second, and loses the first | rejects the second too: NOT_ENOUGH_REPLICAS |
| The same after the failed verification of a transaction | OUT_OF_ORDER_SEQUENCE_NUMBER for the second | NOT_ENOUGH_REPLICAS |
| The first batch of an empty log has a sequence above 0 | appends it | rejects it once with NOT_ENOUGH_REPLICAS, and appends its retry |
| A static member of a classic group restarts with other topics (KAFKA-12759) | keeps the old assignment | begins a rebalance |
| An offset is committed to an empty classic group | counts its retention from when the group became empty | counts from the commit |
| librdkafka gets UNSTABLE_OFFSET_COMMIT while its assignment changes | sends offset -1, so it resets its position | sends -1000, so it asks again |
| ShareFetch, ShareAcknowledge or DescribeQuorum has no leader to name | sends leader 0 in epoch 0 | sends -1 for both |
| An acknowledgement in a share group cannot be stored | fails it, and delivers the record again | responds with an error, and stores it later |
| EndTxn v5 commits a transaction that has timed out (KAFKA-20785) | INVALID_TXN_STATE | PRODUCER_FENCED |
| InitProducerId is retried at a new coordinator (KAFKA-20357) | PRODUCER_FENCED | succeeds |
| A request meets the markers of the last transaction, or InitProducerId an open one | CONCURRENT_TRANSACTIONS at once | waits up to 2 s for the markers |
| A reassignment keeps a replica that is not in sync | completes when the new replicas are in sync | also waits for min.insync.replicas in the new ISR |
| A replica is offline for longer than delete.retention.ms | removes tombstones and transaction markers that it lacks | keeps them for that replica |
| A change makes the metadata larger than the metadata budget | has no budget, and stores it | POLICY_VIOLATION |
| OffsetCommit v0 on ZooKeeper names a group that cannot be one znode, as with a slash | has no v0; 3.9.2 stores the offset or fails | INVALID_GROUP_ID |
| A dynamic change of a key with a listener prefix would have no effect | stores it | rejects it |
`
