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
