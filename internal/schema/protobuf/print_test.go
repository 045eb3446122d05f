package protobuf

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
)

func TestDescriptorBecomesATextOfTheSameSchema(t *testing.T) {
	for _, tt := range []struct {
		text   string
		prints bool
	}{
		{order, true},
		{`syntax = "proto3"; package a.b; import public "price.proto"; option optimize_for = CODE_SIZE; option go_package = "é\"\\%d";
		message M {
			message First {}
			map<int32, First> one = 1;
			message Second { enum E { option allow_alias = true; Z = 0; Y = 0 [deprecated = true]; N = -1; reserved 5 to max; reserved "X"; } }
			oneof choice { string s = 2 [json_name = "other"]; Second.E e = 3; }
			oneof next { bytes b = 4; }
			optional sint64 o = 5; repeated fixed32 r = 6 [packed = false];
			map<string, string> two = 7;
			message Third {}
			reserved 8, 10 to max; reserved "gone";
		}
		service S { rpc Call(stream M) returns (M) { option idempotency_level = IDEMPOTENT; } }`, true},
		{`syntax = "proto2"; message M { required string s = 1 [default = "a\"\n"]; optional bytes b = 2 [default = "\0\"\xff"]; optional double d = 3 [default = -inf];
			optional E e = 4 [default = B]; extensions 100 to max; extend M { optional int32 inner = 101; } }
		enum E { A = 1; B = 2; } extend M { repeated int32 more = 100; }`, true},
		{`syntax = "proto2"; message M { optional group G = 1 {} }`, false},
		{`edition = "2023"; message M {}`, false},
		{`syntax = "proto3"; import "google/protobuf/descriptor.proto"; extend google.protobuf.FileOptions { int32 x = 5000; } option (x) = 1;`, false},
	} {
		before := mustParse(t, tt.text, price)
		serialized, err := before.Serialized()
		if err != nil {
			t.Fatal(err)
		}
		text := AsText(serialized)
		if strings.HasPrefix(text, "syntax") != tt.prints || AsText(tt.text) != tt.text {
			t.Errorf("%s\nbecomes\n%s", tt.text, text)
		}
		if tt.prints && !proto.Equal(mustParse(t, text, price).file, before.file) {
			t.Errorf("%s\nis another schema than\n%s", text, tt.text)
		}
	}
}
