package brokertest_test

import (
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
)

func TestOpenAPIDescribesTheControlAPI(t *testing.T) {
	control := httptest.NewServer(brokertest.Start(t).Control())
	defer control.Close()
	response, err := http.Get(control.URL + "/openapi.json")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	var document struct {
		Paths      map[string]map[string]any `json:"paths"`
		Components struct {
			Schemas map[string]struct {
				Properties map[string]any `json:"properties"`
			} `json:"schemas"`
		} `json:"components"`
	}
	if err := json.NewDecoder(response.Body).Decode(&document); err != nil {
		t.Fatal(err)
	}
	for path, methods := range document.Paths {
		for method := range methods {
			r, err := http.NewRequestWithContext(t.Context(), strings.ToUpper(method), control.URL+strings.ReplaceAll(path, "{id}", "1"), strings.NewReader("{}"))
			if err != nil {
				t.Fatal(err)
			}
			response, err := http.DefaultClient.Do(r)
			if err != nil {
				t.Fatal(err)
			}
			text, _ := io.ReadAll(response.Body)
			response.Body.Close()
			if response.StatusCode == http.StatusMethodNotAllowed || strings.Contains(string(text), "404 page not found") {
				t.Errorf("%s %s is described and does not exist", method, path)
			}
		}
	}
	for name, of := range map[string]any{"Rule": brokertest.Rule{}, "Condition": brokertest.Condition{},
		"Event": brokertest.Event{}, "Topic": brokertest.Topic{}} {
		var fields []string
		for field := range reflect.TypeOf(of).Fields() {
			if tag, _, _ := strings.Cut(field.Tag.Get("json"), ","); tag != "-" {
				fields = append(fields, tag)
			}
		}
		fields = append(fields, map[string][]string{"Rule": {"delayMs", "slowMs"}, "Condition": {"timeoutMs"}}[name]...)
		slices.Sort(fields)
		if described := slices.Sorted(maps.Keys(document.Components.Schemas[name].Properties)); !slices.Equal(described, fields) {
			t.Errorf("%s is described with %v, and has %v", name, described, fields)
		}
	}
}
