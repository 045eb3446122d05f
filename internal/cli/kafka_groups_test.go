package cli

import (
	"bytes"
	"reflect"
	"strings"
	"testing"
)

// Offsets of several groups are saved in one file, and each group gets its own back.
func TestExportedOffsetsBelongToTheirGroups(t *testing.T) {
	groups := []string{"a", "b, c"}
	offsets := map[string][]resetOffset{"a": {{Topic: "t", Offset: 5}}, "b, c": {{Topic: "t", Offset: 7}, {Topic: "t", Partition: 1, Offset: 9}}}
	var file bytes.Buffer
	if err := exportMoves(&file, groups, offsets, true); err != nil {
		t.Fatal(err)
	}
	for i, want := range []map[string]map[int32]int64{{"t": {0: 5}}, {"t": {0: 7, 1: 9}}} {
		got, err := readPlan(&resetPlan{file: "-", group: groups[i], hasGroups: true}, bytes.NewReader(file.Bytes()))
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %v, %v of\n%s", groups[i], got, err, file.String())
		}
	}
	if _, err := readPlan(&resetPlan{file: "-", group: "a", hasGroups: true}, strings.NewReader("t,0,5\n")); err == nil {
		t.Error("all groups got the offsets of one")
	}
	file.Reset()
	if err := exportMoves(&file, groups[:1], offsets, false); err != nil || file.String() != "t,0,5\n" {
		t.Errorf("%q, %v", file.String(), err)
	}
}
