package group

import (
	"slices"
	"sync"

	"github.com/barnabas-broker/barnabas/internal/base/pattern"
)

// Members of consumer groups may subscribe with a pattern. Even a short pattern can be expensive to match, and there may be
// many topics. So patterns are matched before a request goes to the core, whose lock would hold up other groups. Each
// pattern is matched against each name only once, and one request matches only as many names as topicPatternSteps allows.
// The next heartbeat continues with the remaining names.

// topicPatternSteps bounds the matcher steps that one request may spend. A typical pattern takes a few steps for each
// character of a name.
const topicPatternSteps = 50_000_000

// maxNameSteps bounds the cost of matching one name. Topic names have at most 249 characters, and patterns have on the order
// of ten thousand instructions.
const maxNameSteps = 1 << 30

// maxTopicPatterns bounds how many patterns have cached results. An evicted pattern is matched again after the next change
// of the topics.
const maxTopicPatterns = 1000

// patternMatchCache caches, for all groups of a coordinator, which topic names each pattern has been tried against and which of
// them matched.
type patternMatchCache struct {
	mu       sync.Mutex     // a leaf lock
	numbers  map[string]int // the index of each topic name in the bit sets
	most     int            // the largest number of names seen in one call
	patterns map[string]*topicPattern
}

type topicPattern struct {
	mu             sync.Mutex // held while the pattern is matched, so members with the same pattern wait for each other
	tried, matches bitSet
}

type bitSet []uint64

func (s bitSet) has(n int) bool { return n/64 < len(s) && s[n/64]&(1<<(n%64)) != 0 }

func (s *bitSet) add(n int) {
	if missing := n/64 + 1 - len(*s); missing > 0 {
		*s = append(*s, make([]uint64, missing)...)
	}
	(*s)[n/64] |= 1 << (n % 64)
}

// match finds the names that each pattern matches. It subtracts the cost from *steps.
func (t *patternMatchCache) match(patterns map[string]*pattern.Pattern, names []string, steps *int) map[string]patternMatch {
	found := make(map[string]patternMatch, len(patterns))
	slices.Sort(names)
	numbers, known := t.lookUpCached(patterns, names)
	for text, p := range patterns {
		result := patternMatch{complete: true}
		k, m := known[text], (*pattern.Matcher)(nil)
		k.mu.Lock()
		for i, name := range names {
			if n := numbers[i]; !k.tried.has(n) {
				if *steps <= 0 {
					result.complete = false
					continue
				}
				if m == nil {
					m = p.NewMatcher()
				}
				left := maxNameSteps
				if m.Match(name, &left) {
					k.matches.add(n)
				}
				*steps -= maxNameSteps - left
				k.tried.add(n)
			}
			if k.matches.has(numbers[i]) {
				result.names = append(result.names, name)
			}
		}
		k.mu.Unlock()
		found[text] = result
	}
	return found
}

// lookUpCached returns the bit set index of each name, and the cached results for each pattern. It creates missing entries.
func (t *patternMatchCache) lookUpCached(patterns map[string]*pattern.Pattern, names []string) ([]int, map[string]*topicPattern) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.most = max(t.most, len(names))
	if t.numbers == nil || len(t.numbers) > 4*t.most+10_000 { // reset the cache when most of its names belong to deleted topics
		t.numbers, t.patterns = map[string]int{}, map[string]*topicPattern{}
	}
	numbers, known := make([]int, len(names)), make(map[string]*topicPattern, len(patterns))
	for i, name := range names {
		n, ok := t.numbers[name]
		if !ok {
			n = len(t.numbers)
			t.numbers[name] = n
		}
		numbers[i] = n
	}
	for text := range patterns {
		if t.patterns[text] == nil {
			for other := range t.patterns {
				if len(t.patterns) < maxTopicPatterns {
					break
				}
				delete(t.patterns, other)
			}
			t.patterns[text] = new(topicPattern)
		}
		known[text] = t.patterns[text]
	}
	return numbers, known
}

// patternMatch holds the sorted topics that a pattern matches. The field complete is false if some topics have not been
// tried yet.
type patternMatch struct {
	names    []string
	complete bool
}

// matchedTopics is a Topics together with the matches of a group's patterns. The embedded snapshot may be newer than the one
// that was matched, whose version is matchedVersion.
type matchedTopics struct {
	Topics
	matchedVersion int64
	found          map[string]patternMatch
}

// matchTopics matches the pattern of the current request (the parameter asked) against the topic names. If the topics have
// changed since the group last looked them up, it also matches the patterns of all members. It returns a [Topics] that wraps
// the argument topics and carries the results.
func (c *Coordinator) matchTopics(groupID string, asked *string, topics Topics) Topics {
	// Use a separate snapshot. The snapshot in the argument topics is taken on first use, which must happen inside the core.
	now, patterns := topics.Fresh(), map[string]*pattern.Pattern{}
	version := now.Version()
	_ = c.withLockedCore(groupID, func(core *core) { // the request itself reports an inactive partition
		if g := core.groups[groupID]; g != nil && g.consumer != nil && g.consumer.topicsVersion != version {
			for _, m := range g.consumer.members {
				if m.regexp != nil {
					patterns[m.pattern] = m.regexp
				}
			}
		}
	})
	if asked != nil && *asked != "" && patterns[*asked] == nil {
		if p, err := pattern.Compile(*asked); err == nil { // the core rejects an invalid pattern later
			patterns[*asked] = p
		}
	}
	if len(patterns) == 0 {
		return matchedTopics{Topics: topics, matchedVersion: -1}
	}
	steps := topicPatternSteps
	return matchedTopics{Topics: topics, matchedVersion: version, found: c.patterns.match(patterns, now.Names(), &steps)}
}
