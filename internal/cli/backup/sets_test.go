package backup

import (
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/sr"
)

func TestLargeTopicsAndTheRegistryAreAloneInTheirSets(t *testing.T) {
	sizes := map[string]int64{"a": 4, "b": 6, "c": 1, "large": 11}
	describe := func(name string) (string, int64) { return name, sizes[name] }
	got := splitIntoSets([]string{"_schemas", "empty", "a", "b", "c", "large", "empty", "_schemas"}, 10, describe)
	if want := "[[_schemas] [empty a b] [c] [large] [empty] [_schemas]]"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
	if got := splitIntoSets(slices.Repeat([]string{"empty"}, maxSetTopics+1), 10, describe); len(got) != 2 || len(got[1]) != 1 {
		t.Errorf("got %v", got)
	}
}

func TestSubjectWithAReferenceIsImportedAfterTheOthers(t *testing.T) {
	refers := Content{References: []sr.SchemaReference{{Subject: "b", Version: 1}}}
	a1, b1, c1 := Schema{Subject: "a", Version: 1}, Schema{Subject: "b", Version: 1}, Schema{Subject: "c", Version: 1}
	a2, b2 := Schema{Subject: "a", Version: 2, Content: refers}, Schema{Subject: "b", Version: 2}
	independent, referring := splitByReferences([]Schema{a1, b1, a2, c1, b2})
	if got, want := fmt.Sprint(independent, referring), fmt.Sprint([][]Schema{{b1, b2}, {c1}}, []Schema{a1, a2}); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
