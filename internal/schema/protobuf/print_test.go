package protobuf

import (
	"encoding/base64"
	"strings"
	"testing"

	"github.com/bufbuild/protocompile"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/types/descriptorpb"
)

// compilable are schemas that protoc accepts.
var compilable = []string{
	order,
	`syntax = "proto3"; package a.b; import public "price.proto"; option optimize_for = CODE_SIZE; option go_package = "é\"\\%d";
	message M {
		message First {}
		map<int32, First> one = 1;
		message Second { enum E { option allow_alias = true; Z = 0; Y = 0 [deprecated = true]; N = -1; reserved 5 to max; reserved "X"; } }
		oneof choice { string s = 2 [json_name = "other"]; Second
			.E e = 3; }
		oneof next { bytes b = 4; }
		optional sint64 o = 5; repeated fixed32 r = 6 [packed = false];
		map<string, string> two_more = 7;
		message Third {}
		reserved 8, 10 to max; reserved "gone";
	}
	service S { rpc Call(stream M) returns (M) { option idempotency_level = IDEMPOTENT; } }`,
	`syntax = "proto2"; message M { required string s = 1 [default = "a\"\n" 'b']; optional bytes b = 2 [default = "\0\"\xff"];
		optional double d = 3 [default = -inf]; optional E e = 4 [default = B]; optional int32 i = 5 [default = 0x10];
		extensions 100 to max; extend M { optional int32 inner = 101; } }
	enum E { A = 1; B = 2; } extend M { repeated int32 more = 100; }`,
	`syntax = "proto3"; package a; import "google/protobuf/descriptor.proto";
	extend google.protobuf.FieldOptions { Rule rule = 5000; repeated Level levels = 5001; }
	extend google.protobuf.FileOptions { sint32 x = 5000; }
	option (x) = -1;
	enum Level { LOW = 0; HIGH = 1; }
	message Rule { message Range { double min = 1; float max = 2; } Range range = 1; repeated string in = 2; map<string, int64> by = 3; }
	message M {
		int32 a = 1 [(rule).range.min = 1.50, (levels) = HIGH, (.a.rule).range.max = 1e3, deprecated = true, (levels) = LOW];
		int32 b = 2 [(rule) = { in: "x" by { value: 2, key: "k" }; in: ["y", "z"] range < min: 010 > }];
	}`,
	`syntax = "proto2"; message M { optional group G = 1 { optional int32 a = 2; } }`,
	`edition = "2023"; option features.field_presence = IMPLICIT; message M { M m = 1 [features.message_encoding = DELIMITED]; reserved old; }`,
}

// compile returns the descriptor of a compiler in base64, as Python's serializer sends it.
func compile(t testing.TB, text string) string {
	t.Helper()
	sources := protocompile.SourceAccessorFromMap(map[string]string{"x.proto": text, price.Name: price.Text})
	c := protocompile.Compiler{Resolver: protocompile.WithStandardImports(&protocompile.SourceResolver{Accessor: sources})}
	files, err := c.Compile(t.Context(), "x.proto")
	if err != nil {
		t.Fatal(err)
	}
	data, err := proto.Marshal(protodesc.ToFileDescriptorProto(files[0]))
	if err != nil {
		t.Fatal(err)
	}
	return base64.StdEncoding.EncodeToString(data)
}

func TestFileAndDescriptorHaveTheSameNormalForm(t *testing.T) {
	for _, text := range compilable {
		s, compiled := mustParse(t, text, price), mustParse(t, compile(t, text), price)
		normal := s.Text(true)
		if again := mustParse(t, normal, price).Text(true); again != normal {
			t.Errorf("%s\nis normalized to\n%s", normal, again)
		}
		if problems := problemsOf(t, s, compiled) + problemsOf(t, compiled, s); problems != "" {
			t.Errorf("%s: %s", text, problems)
		}
		if _, err := s.Encode(nil, []byte(`{}`), ""); err != nil && !strings.Contains(err.Error(), "required field") {
			t.Errorf("%s: %v", text, err)
		}
		if strings.Contains(text, "group") || strings.Contains(text, "edition") {
			if compiled.Text(true) != compiled.text {
				t.Errorf("%s does not stay a descriptor", text)
			}
			continue
		}
		for name, other := range map[string]string{"descriptor": compiled.text, "text of the descriptor": compiled.Text(false), "serialized form": serialized(t, s)} {
			if got := mustParse(t, other, price).Text(true); got != normal {
				t.Errorf("the %s has the normal form\n%s\nand the file\n%s", name, got, normal)
			}
		}
	}
}

func TestNormalForm(t *testing.T) {
	const file = `syntax = "proto3"; package shop; // a comment
		option java_package = "a"; import "price.proto"; import "confluent/meta.proto"; option go_package = 'b';
		enum State { NEW = 0; DONE = 2; OPEN = 1; }
		message Order {
			oneof pay { string iban = 5; string card = 4; }
			map<string, Price> prices = 2 [json_name = "prices"];
			State state = 1 [(confluent.field_meta).tags = "B", (confluent.field_meta).doc = "d", (confluent.field_meta).tags = "A"];
			reserved "old", "gone"; reserved 9, 7 to 8;
		}`
	// What Confluent's serializer for Java generates from it.
	const generated = `syntax = "proto3"; package shop; import "price.proto"; import "confluent/meta.proto";
		option java_package = "a"; option go_package = "b";
		message Order {
			reserved 9; reserved 7 to 8; reserved "old"; reserved "gone";
			repeated .shop.Order.PricesEntry prices = 2;
			.shop.State state = 1 [(confluent.field_meta) = { doc: "d", tags: ["B", "A"] }];
			oneof pay { string iban = 5; string card = 4; }
			message PricesEntry { option map_entry = true; string key = 1; .shop.Price value = 2; }
		}
		enum State { NEW = 0; DONE = 2; OPEN = 1; }`
	const want = `syntax = "proto3";
package shop;

import "confluent/meta.proto";
import "price.proto";

option go_package = "b";
option java_package = "a";

message Order {
  reserved 7 to 8;
  reserved 9;
  reserved "gone";
  reserved "old";

  .shop.State state = 1 [(confluent.field_meta) = {
    doc: "d",
    tags: [
      "B",
      "A"
    ]
  }];
  map<string, .shop.Price> prices = 2;

  oneof pay {
    string card = 4;
    string iban = 5;
  }
}
enum State {
  NEW = 0;
  OPEN = 1;
  DONE = 2;
}
`
	for _, text := range []string{file, generated} {
		if got := mustParse(t, text, price).Text(true); got != want {
			t.Errorf("got\n%s\nwant\n%s", got, want)
		}
	}
	// Without normalize the file is another schema, but the descriptor and the generated text are the same.
	s := mustParse(t, generated, price)
	if s.CanonicalForm(false) == mustParse(t, file, price).CanonicalForm(false) {
		t.Error("the file has the form of the generated text")
	}
	if descriptor := mustParse(t, serialized(t, s), price); s.CanonicalForm(false) != descriptor.CanonicalForm(false) {
		t.Errorf("the generated text has another form than\n%s", descriptor.Text(false))
	}
}

func TestCommentsAreKeptButDoNotCount(t *testing.T) {
	form, err := CanonicalForm(strings.ReplaceAll(order, "// a comment", "/* another */ "))
	if s := mustParse(t, order, price); err != nil || s.CanonicalForm(false) != form || s.Text(false) != order {
		t.Errorf("%v: %s", err, s.Text(false))
	}
}

func TestSerializedFormImportsWhatAClientCanLoad(t *testing.T) {
	s := mustParse(t, head+`import "validate/validate.proto"; import "other/name.proto"; message M { Price p = 1; google.type.Date d = 2; }`, price)
	data, err := base64.StdEncoding.DecodeString(serialized(t, s))
	var file descriptorpb.FileDescriptorProto
	if err != nil || proto.Unmarshal(data, &file) != nil || strings.Join(file.Dependency, " ") != "google/type/date.proto price.proto" {
		t.Errorf("%v: %v", err, &file)
	}
}

func TestDescriptorWithUnknownOptionsIsKept(t *testing.T) {
	options := &descriptorpb.FileOptions{}
	options.ProtoReflect().SetUnknown([]byte{0xc0, 0xb8, 0x02, 1}) // field 5000
	data, err := proto.Marshal(&descriptorpb.FileDescriptorProto{Options: options})
	if err != nil {
		t.Fatal(err)
	}
	text := base64.StdEncoding.EncodeToString(data)
	if s := mustParse(t, text); s.Text(true) != text || serialized(t, s) != text {
		t.Errorf("it becomes %s", s.Text(true))
	}
}

func TestTextWithoutExtensions(t *testing.T) {
	s := mustParse(t, `message M { optional int32 a = 1 [(acme.unit) = "kg", `+
		`(confluent.field_meta).doc = "d"]; extensions 5; } extend M { optional int32 x = 5; }`)
	const want = "syntax = \"proto2\";\n\nmessage M {\n  optional int32 a = 1 [(confluent.field_meta).doc = \"d\"];\n}\n"
	if got := s.TextWithoutExtensions(); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}
