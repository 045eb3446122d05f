package protobuf

import (
	"encoding/base64"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

func TestEdition2024(t *testing.T) {
	rules := document.Import{Name: "rules.proto", Text: `edition = "2024"; import "google/protobuf/descriptor.proto";
		extend google.protobuf.FieldOptions { bool secret = 5000; }`}
	const text = `edition = "2024"; import public "google/protobuf/empty.proto"; import option "rules.proto";
		option features.default_symbol_visibility = LOCAL_ALL; option features.enforce_naming_style = STYLE_LEGACY;
		export message Order { local enum State { NEW = 0; DONE = 1; } State state = 1; int32 local = 2 [(secret) = true]; repeated int32 n = 3; }`
	s := mustParse(t, text, rules)
	normal := s.Text(true)
	for _, want := range []string{`edition = "2024";`, "empty.proto\";\nimport option \"rules.proto\";", "export message Order", "local enum State"} {
		if !strings.Contains(normal, want) {
			t.Errorf("the normal form lacks %s:\n%s", want, normal)
		}
	}
	var file descriptorpb.FileDescriptorProto
	binary, _ := base64.StdEncoding.DecodeString(serialized(t, s))
	if err := proto.Unmarshal(binary, &file); err != nil {
		t.Fatal(err)
	}
	order := file.MessageType[0]
	if file.GetEdition() != descriptorpb.Edition_EDITION_2024 || !slices.Equal(file.OptionDependency, []string{"rules.proto"}) || len(file.Dependency) != 1 ||
		order.GetVisibility().String() != "VISIBILITY_EXPORT" || order.EnumType[0].GetVisibility().String() != "VISIBILITY_LOCAL" {
		t.Errorf("the descriptor is %v", &file)
	}
	earlier := mustParse(t, `edition = "2023"; message Order { enum State { NEW = 0; DONE = 1; } State state = 1; int32 local = 2; repeated int32 n = 3; }`)
	for _, form := range []string{text, normal, serialized(t, s)} {
		other := mustParse(t, form, rules)
		data, err := other.Encode(nil, []byte(`{"state":"DONE","local":0,"n":[1,2]}`), "")
		if want := "\x00\x08\x01\x10\x00\x1a\x02\x01\x02"; err != nil || string(data) != want {
			t.Errorf("%s: got %q and %v, want %q", form, data, err, want)
		}
		if problems := problemsOf(t, other, earlier) + problemsOf(t, earlier, other); problems != "" {
			t.Errorf("%s: %s", form, problems)
		}
	}
}

func TestKeywordsOfEdition2024AreNamesBeforeIt(t *testing.T) {
	mustParse(t, `edition = "2023"; message local {} message M { local message = 1; }`)
	for _, text := range []string{`edition = "2023"; export message M {}`, `edition = "2023"; import option "a.proto";`,
		`edition = "2024"; export`, `edition = "2024"; export message`, `edition = "2024"; message M { local int32 a = 1; }`} {
		if _, err := Parse(text); err == nil {
			t.Errorf("%s is accepted", text)
		}
	}
}
