package broker

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/protocol/schema"
)

// update makes the tests of generated documents write them: go test ./broker -run Document -update
var update = flag.Bool("update", false, "write documents that are generated")

const protocolSupport = "../docs/reference/protocol-support.md"

func TestDocumentProtocolSupportMatchesTable(t *testing.T) {
	want := protocolSupportDocument()
	if *update {
		if err := os.WriteFile(protocolSupport, want, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	have, err := os.ReadFile(protocolSupport)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(have, want) {
		t.Error("docs/reference/protocol-support.md is stale: go test ./broker -run Document -update")
	}
}

// protocolSupportDocument returns the content of docs/reference/protocol-support.md.
func protocolSupportDocument() []byte {
	var b bytes.Buffer
	b.WriteString(`# APIs and versions

<!-- Written by go test ./broker -run Document -update from the tables in broker/apis.go and internal/adminapi. Do not edit. -->

What this broker serves, as its own ApiVersions response lists it (` + "`barnabas cluster api-versions`" + ` asks any
broker). The column "Apache" has the versions that Apache Kafka 3.9 or 4.4 serves, both taken together: it goes down to
what 3.9 still speaks and up to what 4.4 does. The last column lists every authorization that the handler
may ask for; which of them it asks for depends on the request.

| key | API | here | Apache | authorization |
|---:|---|---|---|---|
`)
	index := newAPIIndex(apiTable())
	served := 0
	for _, s := range schema.All() {
		if a := index.lookup(s.Key); a != nil {
			served++
			fmt.Fprintf(&b, "| %d | %s | %s | %s | %s |\n", a.Key, a.Name, versionRange(a.Min, a.Max), versionRange(s.Min, s.Max), needsText(a.needs))
		}
	}
	fmt.Fprintf(&b, "\n%d APIs of Apache Kafka are served.\n", served)
	writeOwnAPI(&b)
	b.WriteString("\n## Not served\n\nA request with one of these keys closes the connection, as Apache does with keys it does not offer.\n\n")
	directed := newAPIIndex(controllerDirectedAPITable())
	for _, s := range schema.All() {
		switch {
		case index.lookup(s.Key) != nil:
		case directed.lookup(s.Key) != nil:
			fmt.Fprintf(&b, "- %d %s %s, but served to other brokers where the metadata is in ZooKeeper\n", s.Key, s.Name, versionRange(s.Min, s.Max))
		default:
			fmt.Fprintf(&b, "- %d %s %s\n", s.Key, s.Name, versionRange(s.Min, s.Max))
		}
	}
	return b.Bytes()
}

// writeOwnAPI writes what Barnabas adds to the protocol.
func writeOwnAPI(b *bytes.Buffer) {
	fmt.Fprintf(b, `
## BarnabasAdmin

All that Kafka has no request for is a method of one API, with the key %d and the version 0. ApiVersions lists it, and
clients ignore a key that they do not know. It is for the commands and the console of Barnabas: its methods can change
in any release.

A request has the method's name (a string), a cursor and JSON (both bytes). A response has a throttle time, an error
code, an error message, the cursor of the next page, and JSON. A page ends after %d MiB. A method that the broker lacks
gets UNSUPPORTED_ENDPOINT_TYPE.

| method | what it does | needs | shows only with | pages | audited |
|---|---|---|---|---|---|
`, protocol.KeyAdmin, adminapi.PageBytes>>20)
	yes := map[bool]string{true: "yes"}
	for _, m := range adminapi.Methods() {
		var needs, filters []string
		if m.ConsoleOnly {
			needs = append(needs, "a login at the console")
		}
		for _, op := range m.OnCluster {
			needs = append(needs, fmt.Sprint(op, " ", acl.ClusterResource))
		}
		if m.OnGroup != 0 {
			needs = append(needs, fmt.Sprint(m.OnGroup, " ", acl.GroupResource))
		}
		if m.OnTopics != 0 {
			needs = append(needs, fmt.Sprint(m.OnTopics, " ", acl.TopicResource))
		}
		for _, f := range m.Filters {
			filters = append(filters, fmt.Sprint(f.Operation, " ", f.Resource))
		}
		fmt.Fprintf(b, "| %s | %s | %s | %s | %s | %s |\n", m.Name, m.Doc, strings.Join(needs, ", "), strings.Join(filters, ", "),
			yes[m.Paged], yes[m.Audited])
	}
	fmt.Fprintf(b, `
## Tagged fields of Barnabas

Apache Kafka skips them.

| tag | in | what it holds |
|---:|---|---|
| %d | the response to DescribeUserScramCredentials | the minimum length of passwords, if a tool asks for it |
| %d | the principal of an Envelope | the listener at which a user of the console or the REST API has logged in |
| %d | the principal of an Envelope | the issuer and the serial number of that user's certificate, for the audit log |
| %d | the topics of OffsetForLeaderEpoch | the topic id, when a leader asks another replica to confirm its leader epoch |
| %d | the partitions of ListOffsets | the state of producers, for a follower that begins after the remote segments |
| %d | the partitions of ListOffsets, the groups of OffsetFetch | nothing; the client only shows a lag, and needs no proof of leadership |
| %d | AlterPartition, with ZooKeeper | the question whether a broker may stop, and the reason to wait |
| %d | AlterPartition, in a closed cluster on ZooKeeper | topics that a broker asks the controller to create, and the results |
| %d | the topics of WriteTxnMarkers | the leader epoch in which the marker may be written |
| %d | the partitions of InitializeShareGroupState | nothing; a state of the same epoch stays as it is |
`, protocol.TagPasswordRule, protocol.TagListener, protocol.TagCertificate, protocol.TagWitness, protocol.TagProducers,
		protocol.TagUnconfirmed, protocol.TagStopRequest, protocol.TagCreateTopics, protocol.TagLeaderEpoch, protocol.TagOncePerEpoch)
}

func versionRange(low, high int16) string {
	switch {
	case high < low:
		return "none"
	case low == high:
		return fmt.Sprint(low)
	}
	return fmt.Sprintf("%d–%d", low, high)
}

func needsText(needs []request.Permission) string {
	if len(needs) == 0 {
		return "none"
	}
	var all []string
	for _, n := range needs {
		all = append(all, fmt.Sprintf("%s %s", n.Operation, n.Resource))
	}
	return strings.Join(all, ", ")
}
