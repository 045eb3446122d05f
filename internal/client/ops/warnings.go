package ops

import (
	"fmt"
)

// The kinds of warnings on topics, settings, users and ACLs.
const (
	WarnDropsRecords       WarningKind = "drops-records"
	WarnCannotUndelete     WarningKind = "cannot-undelete"
	WarnTopicInUse         WarningKind = "in-use"
	WarnStopsRegistry      WarningKind = "stops-registry"
	WarnKeysMove           WarningKind = "keys-move"
	WarnLacksRecords       WarningKind = "lacks-records"
	WarnAbortsTransactions WarningKind = "aborts-transactions"
	WarnNodePassword       WarningKind = "node-password"
	WarnLastAdministrator  WarningKind = "last-administrator"
	WarnTokenStays         WarningKind = "token-stays"
	WarnLiteralStar        WarningKind = "literal-star"
	WarnMissesTopics       WarningKind = "misses-topics"
	WarnUnchecked          WarningKind = "unchecked" // a check could not be made
)

// notice returns a warning that needs no confirmation.
func notice(kind WarningKind, subject, format string, args ...any) Warning {
	return Warning{Kind: kind, Subject: subject, Text: fmt.Sprintf(format, args...)}
}

// risk returns a warning that needs a confirmation.
func risk(kind WarningKind, subject, format string, args ...any) Warning {
	return Warning{Kind: kind, Subject: subject, Text: fmt.Sprintf(format, args...), NeedsConfirmation: true}
}
