package protocol

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var tooLong = strings.Repeat("a", MaxStringBytes+1)

func TestAppendResponseCutsMessages(t *testing.T) {
	message := tooLong
	name := tooLong[:MaxStringBytes]
	resp := &kmsg.DescribeGroupsResponse{Version: 6, Groups: []kmsg.DescribeGroupsResponseGroup{{ErrorCode: 69, ErrorMessage: &message, Group: name}}}
	body, err := AppendResponse(nil, resp)
	got := kmsg.DescribeGroupsResponse{Version: 6}
	if err != nil {
		t.Fatal(err)
	}
	if err := got.ReadFrom(body); err != nil {
		t.Fatal(err)
	}
	if g := got.Groups[0]; g.ErrorCode != 69 || g.Group != name || *g.ErrorMessage != CutMessage(tooLong) {
		t.Errorf("code %d, a name of %d bytes, a message of %d", g.ErrorCode, len(g.Group), len(*g.ErrorMessage))
	}
	if message != tooLong {
		t.Error("the caller's string has changed")
	}
}

func TestAppendResponseMarksCutSettings(t *testing.T) {
	for _, version := range []int16{1, 4} {
		value := strings.Repeat("ä", 20_000)
		entry := kmsg.DescribeConfigsResponseResourceConfig{Name: "key", Value: &value}
		resp := &kmsg.DescribeConfigsResponse{Version: version,
			Resources: []kmsg.DescribeConfigsResponseResource{{Configs: []kmsg.DescribeConfigsResponseResourceConfig{entry}}}}
		body, err := AppendResponse(nil, resp)
		got := kmsg.DescribeConfigsResponse{Version: version}
		if err != nil {
			t.Fatal(err)
		}
		if err := got.ReadFrom(body); err != nil {
			t.Fatal(err)
		}
		if s := *got.Resources[0].Configs[0].Value; !utf8.ValidString(s) || !strings.HasSuffix(s, "ä...(cut from 40000 bytes)") {
			t.Errorf("v%d: the value ends with %q", version, s[len(s)-40:])
		}
	}
}

func TestAppendResponseDoesNotCutIDs(t *testing.T) {
	for _, version := range []int16{0, 9} {
		out, err := AppendResponse([]byte("head"), &kmsg.JoinGroupResponse{Version: version, MemberID: tooLong})
		if string(out) != "head" || !errors.Is(err, ErrUnknownServerError) || !strings.Contains(err.Error(), "MemberID has 32768 bytes") {
			t.Errorf("v%d: %d bytes, %v", version, len(out), err)
		}
	}
}

func TestAppendRequest(t *testing.T) {
	for _, req := range []kmsg.Request{&kmsg.ApiVersionsRequest{}, &kmsg.ControlledShutdownRequest{}, &kmsg.HeartbeatRequest{Version: 4, Group: "g"}} {
		got, err := AppendRequest([]byte("head"), req, "client", 7)
		want := kmsg.NewRequestFormatter(kmsg.FormatterClientID("client")).AppendRequest([]byte("head"), req, 7)
		if err != nil || !bytes.Equal(got, want) {
			t.Errorf("%T: got %x, %v, want %x", req, got, err, want)
		}
	}
	if _, err := AppendRequest(nil, &kmsg.HeartbeatRequest{Group: tooLong}, "", 0); !errors.Is(err, ErrInvalidRequest) {
		t.Errorf("a long group: %v", err)
	}
	if _, err := AppendRequest(nil, &kmsg.HeartbeatRequest{}, tooLong, 0); !errors.Is(err, ErrInvalidRequest) {
		t.Errorf("a long client id: %v", err)
	}
}

func TestOwnEncodersCutMessages(t *testing.T) {
	var produce ProduceResponse
	produce.AddTopic("t", UUID{})
	p := produce.AddPartition(0)
	p.ErrorMessage, p.RecordErrors = tooLong, []RecordError{{Message: tooLong}}
	produced := kmsg.ProduceResponse{Version: 8}
	if err := produced.ReadFrom(produce.AppendTo(nil, 8)); err != nil || produced.Topics[0].Partitions[0].ErrorMessage == nil {
		t.Errorf("Produce: %v", err)
	}
	login := SASLAuthenticateResponse{ErrorMessage: tooLong}
	if err := (&kmsg.SASLAuthenticateResponse{Version: 1}).ReadFrom(login.AppendTo(nil, 1)); err != nil {
		t.Errorf("SaslAuthenticate: %v", err)
	}
}

func TestFitsString(t *testing.T) {
	for s, want := range map[string]bool{"": true, tooLong[1:]: true, tooLong: false, strings.Repeat("ä", 16_384): false, strings.Repeat("\xff", 11_000): false} {
		if FitsString(s) != want {
			t.Errorf("%d bytes: want %v", len(s), want)
		}
	}
}

func TestDocumentsOfAnyLength(t *testing.T) {
	for _, document := range []string{"", "{}", tooLong[1:], tooLong, strings.Repeat("ä€😀", 20_000)} {
		joined := ""
		for _, e := range DocumentEntries("name", document) {
			joined += *e.Value
			if len(*e.Value) > MaxStringBytes || !utf8.ValidString(*e.Value) {
				t.Errorf("%d bytes: a piece of %d bytes is too long or invalid", len(document), len(*e.Value))
			}
		}
		if joined != document {
			t.Errorf("%d bytes come back changed", len(document))
		}
	}
}

func TestSettingIsCutAbove32767Bytes(t *testing.T) {
	for size, ending := range map[int]string{32_767: "aaa", 32_768: "a...(cut from 32768 bytes)"} {
		entry := kmsg.DescribeConfigsResponseResourceConfig{Name: "key", Value: new(strings.Repeat("a", size))}
		body, err := AppendResponse(nil, &kmsg.DescribeConfigsResponse{
			Resources: []kmsg.DescribeConfigsResponseResource{{Configs: []kmsg.DescribeConfigsResponseResourceConfig{entry}}}})
		var got kmsg.DescribeConfigsResponse
		if err != nil {
			t.Fatal(err)
		}
		if err := got.ReadFrom(body); err != nil {
			t.Fatal(err)
		}
		if s := *got.Resources[0].Configs[0].Value; len(s) != 32_767 || !strings.HasSuffix(s, ending) {
			t.Errorf("a value of %d bytes is sent with %d bytes, and ends with %q", size, len(s), s[len(s)-40:])
		}
	}
}
