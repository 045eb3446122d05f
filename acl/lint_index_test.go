package acl

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
)

func TestShadowIndexChangesNoFinding(t *testing.T) {
	seed := rand.Uint64()
	t.Log("seed", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	oneOf := func(texts ...string) string { return texts[random.IntN(len(texts))] }
	for range 200 {
		var all []Binding
		for range 20 {
			all = append(all, Binding{TopicResource, oneOf("*", "a", "ab", "abc", "b"), []PatternType{Literal, Prefixed}[random.IntN(2)],
				oneOf("User:*", "User:a", "User:b"), oneOf("*", "10.0.0.1", "10.0.0.2", "10.0.0.0/8", "::1", "0:0:0:0:0:0:0:1", "name"),
				[]Operation{All, Read, Describe}[random.IntN(3)], []Permission{Allow, Deny}[random.IntN(2)]})
		}
		s := NewSnapshot(slices.Values(all))
		index := newShadowIndex(s.Matching(&Everything))
		for b := range s.Bindings() {
			few, covering := index.candidates(b), s.Covering(Resource{b.ResourceType, b.ResourceName})
			if findShadowing(b, few) != findShadowing(b, covering) || deniesDescribe(b, few) != deniesDescribe(b, covering) {
				t.Fatalf("the index changes the findings for %v among %v", b, all)
			}
		}
	}
}

func TestLintOfASharedTopicIsLinear(t *testing.T) {
	allocated := func(count int) uint64 {
		var all []Binding
		for i := range count {
			all = append(all, Binding{TopicResource, "shared", Literal, fmt.Sprint("User:", i), "*", Write, Allow},
				Binding{TopicResource, "*", Literal, "User:a", fmt.Sprintf("10.0.%d.%d", i/256, i%256), Describe, Allow})
		}
		s := NewSnapshot(slices.Values(all))
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		s.Lint(LintOptions{})
		runtime.ReadMemStats(&after)
		return after.TotalAlloc - before.TotalAlloc
	}
	if few, many := allocated(100), allocated(1000); many > 30*few {
		t.Errorf("ten times the ACLs allocate %d bytes in place of %d", many, few)
	}
}
