package audit

import (
	"bytes"
	"iter"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
)

// headBytes is the length within which a line has its time, its node, its kind and its outcome.
const headBytes = 160

const (
	entryStart   = `{"`
	coverageText = `"kind":"` + Coverage + `"`
)

// NewSelector returns a function that reports whether the request selects a line. A line without a time is selected, so that the
// search can report it.
func NewSelector(req *adminapi.AuditScan) func(line []byte) bool {
	return func(line []byte) bool {
		isNote := isCoverage(line)
		if !isNote && bytes.HasPrefix(line, []byte(entryStart)) && !hasTexts(line, req) {
			return false
		}
		if req.Since.IsZero() && req.Until.IsZero() {
			return true
		}
		at, ok := timeOf(line)
		isEarlyEnough := req.Until.IsZero() || at.Before(req.Until) || (isNote && req.WithLaterCoverage)
		return !ok || (isEarlyEnough && !at.Before(req.Since))
	}
}

func hasTexts(line []byte, req *adminapi.AuditScan) bool {
	for _, choices := range req.Texts {
		if !slices.ContainsFunc(choices, func(text []byte) bool { return bytes.Contains(line, text) }) {
			return false
		}
	}
	for _, text := range req.TextsInAnyCase {
		if !bytes.Contains(lowerASCII(line), lowerASCII(text)) {
			return false
		}
	}
	return true
}

// lowerASCII returns a copy with small letters. Unlike bytes.ToLower, it keeps each other byte as it is, and where it is.
func lowerASCII(text []byte) []byte {
	lower := bytes.Clone(text)
	for i, c := range lower {
		if 'A' <= c && c <= 'Z' {
			lower[i] = c - 'A' + 'a'
		}
	}
	return lower
}

// isCoverage can rely on the text, because JSON escapes the quotes in a name that a client has chosen.
func isCoverage(line []byte) bool {
	return bytes.Contains(line[:min(len(line), headBytes)], []byte(coverageText))
}

func timeOf(line []byte) (at time.Time, ok bool) {
	_, rest, _ := bytes.Cut(line[:min(len(line), headBytes)], []byte(`"time":"`))
	text, _, _ := bytes.Cut(rest, []byte(`"`))
	err := at.UnmarshalText(text)
	return at, err == nil
}

// prefilter finds the lines that a selector may select, much faster than the selector could reject the others. It searches a whole
// block of lines for the texts of only one condition of the request, that which seems to be the rarest. An empty prefilter passes all lines.
type prefilter []finder

// newPrefilter estimates from a sample of the file what is rare. A wrong estimate costs only time.
func newPrefilter(req *adminapi.AuditScan, sample []byte) prefilter {
	var counts [256]int
	for _, c := range sample {
		counts[c]++
	}
	var conditions []prefilter
	for _, choices := range req.Texts {
		var p prefilter
		for _, text := range choices {
			p = append(p, newFinder(text, &counts))
		}
		conditions = append(conditions, p)
	}
	for _, text := range req.TextsInAnyCase {
		conditions = append(conditions, newFindersInAnyCase(text, &counts))
	}
	var best prefilter
	leastCost := 0
	for _, p := range conditions {
		if slices.ContainsFunc(p, func(f finder) bool { return len(f.text) == 0 }) {
			continue // each line has the empty text
		}
		if cost := p.cost(sample, &counts); best == nil || cost < leastCost {
			best, leastCost = append(p, newFinder([]byte(coverageText), &counts)), cost
		}
	}
	return best
}

// cost counts the comparisons for a sample. A line that is found goes on to the selector, which costs as much as many of them.
func (p prefilter) cost(sample []byte, counts *[256]int) (cost int) {
	const selectorCost = 30
	for _, f := range p {
		cost += counts[f.text[f.rare]]
		for at := f.find(sample, 0); at < len(sample); at = f.find(sample, at+1) {
			cost += selectorCost
		}
	}
	return cost
}

// candidates returns lines of a block, without their line ends. The block must end with a line end. A line that is no entry is always a
// candidate, because a search reports how many there are.
func (p prefilter) candidates(block []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for i := range p {
			p[i].next = -1
		}
		next := p.advance(block, 0)
		for start := 0; start < len(block); {
			end := start + bytes.IndexByte(block[start:], '\n')
			line, isFound := block[start:end], next <= end
			if (isFound || !bytes.HasPrefix(line, []byte(entryStart)) || isDamaged(line)) && !yield(line) {
				return
			}
			start = end + 1
			if isFound {
				next = p.advance(block, start)
			}
		}
	}
}

// advance returns the first position from start on at which one of the texts begins, or the length of the block.
func (p prefilter) advance(block []byte, start int) int {
	if len(p) == 0 {
		return start
	}
	first := len(block)
	for i := range p {
		if p[i].next < start {
			p[i].next = p[i].find(block, start)
		}
		first = min(first, p[i].next)
	}
	return first
}

// finder searches for a text by its rarest byte, as grep does. bytes.Index would use the first byte. That is often a quote, of which
// JSON is full, and is then several times slower than reading the file.
type finder struct {
	text      []byte
	rare      int // an index of text
	isAnyCase bool
	next      int // the last result of find in the present block
}

// finderMaxBytes is how much of a text a finder compares, so that a long text cannot make each position of a file expensive.
const finderMaxBytes = 64

func newFinder(text []byte, counts *[256]int) finder {
	f := finder{text: text[:min(len(text), finderMaxBytes)]}
	for i, c := range f.text {
		if counts[c] < counts[f.text[f.rare]] {
			f.rare = i
		}
	}
	return f
}

// newFindersInAnyCase returns a finder for each case of the rarest byte.
func newFindersInAnyCase(text []byte, counts *[256]int) prefilter {
	inAnyCase := *counts
	for c := 'a'; c <= 'z'; c++ {
		inAnyCase[c] += counts[c-'a'+'A']
	}
	small := newFinder(lowerASCII(text), &inAnyCase)
	small.isAnyCase = true
	if len(text) == 0 || small.text[small.rare] < 'a' || small.text[small.rare] > 'z' {
		return prefilter{small}
	}
	capital := small
	capital.text = bytes.Clone(small.text)
	capital.text[small.rare] -= 'a' - 'A'
	return prefilter{small, capital}
}

// find returns the first position from start on at which the text begins, or the length of the block.
func (f *finder) find(block []byte, start int) int {
	for last := len(block) - len(f.text); start <= last; start++ {
		skipped := bytes.IndexByte(block[start+f.rare:last+f.rare+1], f.text[f.rare])
		if skipped < 0 {
			break
		}
		start += skipped
		if found := block[start : start+len(f.text)]; bytes.Equal(found, f.text) || (f.isAnyCase && bytes.EqualFold(found, f.text)) {
			return start
		}
	}
	return len(block)
}
