package protobuf

import (
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

func TestCommentThatHidesLinesWithCRIsRejected(t *testing.T) {
	const afterMessage = "syntax = \"proto3\";\rmessage A {}\r// More.\rmessage B {}\r"
	for _, text := range []string{afterMessage, "message A { // Empty.\r}\r"} {
		_, parseErr := Parse(text)
		_, importsErr := Imports(text)
		for _, err := range []error{parseErr, importsErr} {
			if err == nil || !strings.Contains(err.Error(), "CR alone") {
				t.Errorf("%q: %v", text, err)
			}
		}
	}
	if _, err := ParseWith(document.Stored(), afterMessage); err != nil {
		t.Errorf("a stored schema: %v", err)
	}
	mustParse(t, "syntax = \"proto3\";\rmessage A {} // a\rb\r\n// The end.\r")
}
