package config

import (
	"fmt"
	"strings"
)

// Markdown returns the text of docs/reference/config.md, made from the table of keys.
func Markdown() []byte {
	var b strings.Builder
	b.WriteString(markdownHead)
	for _, scope := range []struct {
		scope Scope
		title string
		intro string
	}{
		{ScopeBroker, "Broker keys",
			"Set in `server.properties` or by `--override`. Those whose column \"change\" is not read-only can be altered " +
				"while the broker runs: `cluster-wide` for one broker or for all, `per-broker` for one broker."},
		{ScopeTopic, "Topic keys",
			"Set when a topic is created, or altered at any time. A key that a topic does not set has the value of the first key under \"broker key\" that is set."},
		{ScopeGroup, "Group keys",
			"Altered for one group at a time. A key that a group does not set has the value of the broker key with the same name and the prefix `group.`."},
		{ScopeClientMetrics, "Client metrics keys", "Altered for one subscription at a time (KIP-714)."},
	} {
		fmt.Fprintf(&b, "## %s\n\n%s\n", scope.title, scope.intro)
		writeTables(&b, scope.scope)
	}
	return []byte(b.String())
}

const markdownHead = `# Configuration

<!-- Written by go run ./internal/config/gendoc from the table in internal/config. Do not edit. -->

Keys, types, defaults and ranges are Apache Kafka 3.9's, with those that 4.0 to 4.4 added; a file written for
Kafka 0.8.2 to 4.x is read as it is. Our own keys begin with ` + "`barnabas.`" + `. An unknown key
is reported with its line and the most similar known key. A value that is not valid stops the start
before any port opens, and so does a file in which no key is known. A byte order mark selects
UTF-8 or UTF-16; without one, the file is ISO-8859-1.

The order of precedence is: dynamic for this broker, dynamic for all brokers, command line, environment
(in containers), file, default. ` + "`listener.name.<listener>.<key>`" + `, with the listener's name in lower case,
sets a ` + "`ssl.*`, `sasl.*`" + ` or connection limit key for one listener.

The column "here" says what Barnabas does with a key:

| here | meaning |
|---|---|
| yes | takes effect |
| ignored | accepted and shown, but a value other than the default causes a warning at start; the description says what happens instead |
| rejected | a value that Barnabas cannot honor stops the start; the description says which |

Two kinds of keys are only named, below their table. A key with no effect is accepted and shown, but configures something
that only Apache's broker has. A removed key is no longer one of Kafka, and is accepted with a warning.

`

var tierWords = [...]string{TierHonoured: "yes", TierRejected: "rejected", TierIgnored: "ignored"}

// writeTables writes one table per section, in the order of sectionOrder. The keys in a table are sorted by name.
func writeTables(b *strings.Builder, scope Scope) {
	bySection := make(map[string][]*Key)
	for _, k := range Keys(scope) {
		// Internal keys are left out, except for Barnabas's own topic keys: those are hidden from clients, but documented.
		if !k.Internal || (scope == ScopeTopic && k.Release == ReleaseOwned) {
			bySection[k.Section] = append(bySection[k.Section], k)
		}
	}
	for _, section := range sectionOrder {
		list := bySection[section]
		if len(list) == 0 {
			continue
		}
		if scope == ScopeBroker {
			fmt.Fprintf(b, "\n### %s\n", section)
		}
		header := "| key | type | default | valid |"
		switch scope {
		case ScopeBroker:
			header += " change |"
		case ScopeTopic:
			header += " broker key |"
		}
		header += " here | meaning |"
		fmt.Fprintf(b, "\n%s\n%s|\n", header, strings.Repeat("|---", strings.Count(header, "|")-1))
		for _, k := range list {
			if k.Tier != TierNoEffect && k.Tier != TierAbandoned {
				b.WriteString(k.markdownRow(scope))
			}
		}
		writeNames(b, "No effect", list, TierNoEffect)
		writeNames(b, "Removed", list, TierAbandoned)
	}
	b.WriteString("\n")
}

// writeNames writes a paragraph with the names of the keys of one tier, if there are any.
func writeNames(b *strings.Builder, title string, list []*Key, tier Tier) {
	var names []string
	for _, k := range list {
		if k.Tier == tier {
			names = append(names, "`"+k.Name+"`")
		}
	}
	if len(names) > 0 {
		fmt.Fprintf(b, "\n%s: %s.\n", title, strings.Join(names, ", "))
	}
}

func (k *Key) markdownRow(scope Scope) string {
	def := "`" + k.Default + "`"
	switch {
	case k.NoDefault:
		def = "–"
	case k.Default == "":
		def = "empty"
	}
	valid := strings.ReplaceAll(k.Valid.String(), "|", `\|`)
	row := fmt.Sprintf("| `%s` | %s | %s | %s |", k.Name, lower(k.Type.String()), def, valid)
	switch scope {
	case ScopeBroker:
		row += " " + k.Dynamic.String() + " |"
	case ScopeTopic:
		var servers []string
		for _, s := range topicSynonyms(k.Name) {
			servers = append(servers, "`"+s.name+"`")
		}
		row += " " + strings.Join(servers, ", ") + " |"
	}
	doc := k.Doc
	if k.Note != "" {
		doc += " *" + k.Note + "*"
	}
	if k.Release == Release4 {
		doc += " (4.x)"
	}
	return row + " " + tierWords[k.Tier] + " | " + doc + " |\n"
}

var sectionOrder = []string{"Identity and listeners", "Network", "Log", "Groups", "Metrics, logging, administration",
	"Replication", "Embedded store and quorum", "Transactions and producers", "Quotas", "TLS", "SASL",
	"Authorization and secrets", sectionOutside, "Share groups", "Streams groups", "ZooKeeper", "Tiered storage",
	"Removed from Kafka", "Topic", "Group", "Client metrics"}
