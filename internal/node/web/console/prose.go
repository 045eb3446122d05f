package console

import (
	"regexp"
	"strings"
)

// textPart is a piece of a sentence.
type textPart struct {
	Text   string
	IsCode bool
}

// quotedOrCode finds the names that a sentence quotes, and the commands that it has in backticks. A long sentence may have been
// truncated within a name.
var quotedOrCode = regexp.MustCompile(`"(?:[^"\\]|\\.)*"?|` + "`[^`]+`")

// splitAtCode splits a sentence of a broker at its commands. A client can choose a quoted name, so backticks in it mark no
// command.
func splitAtCode(sentence string) (parts []textPart) {
	sentence = escapeUnprintable(sentence)
	end := 0
	for _, at := range quotedOrCode.FindAllStringIndex(sentence, -1) {
		if found := sentence[at[0]:at[1]]; found[0] == '`' {
			parts = append(parts, textPart{Text: sentence[end:at[0]]}, textPart{strings.Trim(found, "`"), true})
			end = at[1]
		}
	}
	return append(parts, textPart{Text: sentence[end:]})
}
