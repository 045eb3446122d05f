package protocol

import "github.com/twmb/franz-go/pkg/kmsg"

// SplitDocument splits a text of any length into pieces that each fit into a string of the protocol. There is at least one
// piece, and none ends within a character.
func SplitDocument(document string) []string {
	var pieces []string
	for len(document) > MaxStringBytes {
		piece := prefixOf(document, MaxStringBytes)
		pieces = append(pieces, piece)
		document = document[len(piece):]
	}
	return append(pieces, document)
}

// DocumentEntries returns a document as read-only entries of DescribeConfigs that all have the same name.
func DocumentEntries(name, document string) []kmsg.DescribeConfigsResponseResourceConfig {
	var entries []kmsg.DescribeConfigsResponseResourceConfig
	for _, piece := range SplitDocument(document) {
		entries = append(entries, kmsg.DescribeConfigsResponseResourceConfig{Name: name, Value: &piece, ReadOnly: true,
			Source: kmsg.ConfigSourceDefaultConfig, ConfigType: kmsg.ConfigTypeString})
	}
	return entries
}
