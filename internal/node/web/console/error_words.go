package console

import (
	"cmp"
	"strings"

	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kerr"
)

// withoutCodes replaces the names of Kafka's error codes in the text of an error by words. A broker's own message stays.
func withoutCodes(text string, err error) string {
	switch e := err.(type) { //nolint:errorlint // withoutCodes visits each error of the chain itself
	case protocol.ErrorCode:
		return withoutCode(text, e)
	case *kerr.Error:
		return withoutCode(strings.ReplaceAll(text, e.Error(), wordsFor(protocol.ErrorCode(e.Code))), protocol.ErrorCode(e.Code))
	case interface{ Unwrap() error }:
		return withoutCodes(text, e.Unwrap())
	case interface{ Unwrap() []error }:
		for _, part := range e.Unwrap() {
			text = withoutCodes(text, part)
		}
	}
	return text
}

func withoutCode(text string, code protocol.ErrorCode) string {
	name := code.Error()
	return strings.NewReplacer(" ("+name+")", "", name+": ", "", name, wordsFor(code)).Replace(text)
}

func wordsFor(code protocol.ErrorCode) string {
	switch code {
	case protocol.ErrSecurityDisabled:
		return "the cluster has no authorizer, so it has no ACLs"
	case protocol.ErrTopicAuthorizationFailed:
		return "you lack a permission on a topic that this needs"
	case protocol.ErrGroupAuthorizationFailed:
		return "you lack a permission on a group that this needs"
	case protocol.ErrClusterAuthorizationFailed:
		return "you lack a permission on the cluster that this needs"
	}
	words := strings.TrimSuffix(cmp.Or(kerr.TypedErrorForCode(int16(code)), kerr.UnknownServerError).Description, ".")
	return strings.ToLower(words[:1]) + words[1:]
}
