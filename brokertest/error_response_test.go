package brokertest

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const apacheErrorResponses = "testdata/error_responses.txt"

// The file has Apache's responses to requests for COORDINATOR_NOT_AVAILABLE, in each version that Apache Kafka 4.4 reads.
func TestErrorResponsesAreApaches(t *testing.T) {
	file, err := os.ReadFile(apacheErrorResponses)
	if err != nil {
		t.Fatal(err)
	}
	seen := map[int16]bool{}
	for line := range strings.Lines(string(file)) {
		fields := strings.Split(strings.TrimSpace(line), " ")
		var key, version int16
		if _, err := fmt.Sscan(line, &key, &version); err != nil {
			t.Fatal(err)
		}
		seen[key] = true
		req := kmsg.RequestForKey(key)
		req.SetVersion(version)
		if err := req.ReadFrom(unhex(t, fields[2])); err != nil {
			t.Fatal(err)
		}
		want := req.ResponseKind()
		want.SetVersion(version)
		if err := want.ReadFrom(unhex(t, fields[3])); err != nil {
			t.Fatal(err)
		}
		dropMessages(reflect.ValueOf(want).Elem())
		got := errorResponse(req, protocol.ErrCoordinatorNotAvailable)
		if !bytes.Equal(got.AppendTo(nil), want.AppendTo(nil)) {
			t.Errorf("%s v%d:\ngot  %+v\nwant %+v", protocol.APIName(key), version, got, want)
		}
	}
	if len(seen) < 40 {
		t.Errorf("the file has only %d APIs", len(seen))
	}
}

// dropMessages removes the texts beside errors, which rules leave out.
func dropMessages(v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).Name == "ErrorMessage" {
				v.Field(i).SetZero()
			}
			dropMessages(v.Field(i))
		}
	case reflect.Slice:
		for i := range v.Len() {
			dropMessages(v.Index(i))
		}
	}
}

func unhex(t testing.TB, s string) []byte {
	t.Helper()
	b, err := hex.DecodeString(s)
	if err != nil {
		t.Fatal(err)
	}
	return b
}
