package kafkatools

import (
	"bytes"
	"reflect"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/planning"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// Offsets of several groups are saved in one file, and each group gets its own back.
func TestExportedOffsetsBelongToTheirGroups(t *testing.T) {
	groups := []string{"a", "b, c"}
	offsets := map[string][]ops.OffsetChange{"a": {{Topic: "t", Offset: 5}}, "b, c": {{Topic: "t", Offset: 7}, {Topic: "t", Partition: 1, Offset: 9}}}
	var file bytes.Buffer
	if err := writeOffsetsCSV(&file, groups, offsets, true); err != nil {
		t.Fatal(err)
	}
	want := []map[string]map[int32]int64{{"t": {0: 5}}, {"t": {0: 7, 1: 9}}}
	got, err := planning.ReadResetFile(&planning.ResetOptions{File: "-", HasGroups: true}, groups, bytes.NewReader(file.Bytes()))
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%v, %v of\n%s", got, err, file.String())
	}
	if _, err := planning.ReadResetFile(&planning.ResetOptions{File: "-", HasGroups: true}, groups, strings.NewReader("t,0,5\n")); err == nil {
		t.Error("all groups got the offsets of one")
	}
	file.Reset()
	if err := writeOffsetsCSV(&file, groups[:1], offsets, false); err != nil || file.String() != "t,0,5\n" {
		t.Errorf("%q, %v", file.String(), err)
	}
}
