package registry

import "testing"

func TestResponseHasATypeThatTheClientAccepts(t *testing.T) {
	for accept, want := range map[string]string{
		"":                                  contentType,
		"application/json, text/plain, */*": "application/json",
		"text/html, image/gif, *; q=.2, */*; q=.2":                           contentType,
		"application/json;q=0.1, application/vnd.schemaregistry+json; q=0.9": "application/vnd.schemaregistry+json",
		"application/*":                 contentType,
		"application/vnd.kafka.v2+json": contentType,
		"text/*":                        "",
		"application/json;q=0":          "",
	} {
		if got := chooseContentType([]string{accept}); got != want {
			t.Errorf("Accept: %s: got %q, want %q", accept, got, want)
		}
	}
}

func TestBodyWithAByteOrderMarkIsConverted(t *testing.T) {
	for body, want := range map[string]string{
		"\xef\xbb\xbf{}":           "{}",
		"\xff\xfe{\x00\xe9\x00":    "{é",
		"\xfe\xff\xd8\x3d\xde\x00": "\U0001f600",
		"\xff\xfe":                 "",
		"\xff\xfe{":                "\xff\xfe{", // not UTF-16, and not JSON either
	} {
		if got := toUTF8([]byte(body)); string(got) != want {
			t.Errorf("%q: got %q, want %q", body, got, want)
		}
	}
}
