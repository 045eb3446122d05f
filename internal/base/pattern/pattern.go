// Package pattern compiles the regular expressions that clients send, and matches them at a bounded cost.
//
// A short expression can take much time and memory. So [Compile] rejects an expression that is too large once its repetitions are
// expanded, and a [Matcher] counts the steps that matching takes, which package regexp does not report. Any number of goroutines may share
// a [Pattern], but each needs its own Matcher.
package pattern

import (
	"errors"
	"regexp/syntax"
	"unicode/utf8"
)

// maxSize bounds an expression with its repetitions written out: x{1000} counts as 1000 characters. Larger ones
// take seconds to compile and hundreds of megabytes to keep.
const maxSize = 10_000

var errTooLarge = errors.New("it is too large when its repetitions are expanded")

// Pattern is a regular expression that matches whole strings. It may be used by several goroutines.
type Pattern struct {
	prog      *syntax.Prog
	heapBytes int64
}

// Compile returns an expression that matches whole strings.
func Compile(expression string) (*Pattern, error) {
	if len(expression) > maxSize {
		return nil, errTooLarge
	}
	parsed, err := syntax.Parse(expression, syntax.Perl)
	if err != nil {
		return nil, err
	}
	if estimateInstructions(parsed) > maxSize {
		return nil, errTooLarge
	}
	if parsed, err = syntax.Parse("^(?:"+expression+")$", syntax.Perl); err != nil {
		return nil, err
	}
	prog, err := syntax.Compile(parsed.Simplify())
	if err != nil {
		return nil, err
	}
	return &Pattern{prog: prog, heapBytes: programBytes(prog)}, nil
}

// HeapBytes returns an upper bound on the memory that the pattern takes.
func (p *Pattern) HeapBytes() int64 { return p.heapBytes }

// programBytes estimates the memory of a compiled expression. In [a-z]{100}, all 100 instructions share one list of characters, so each
// such list is counted only once.
func programBytes(prog *syntax.Prog) int64 {
	const instructionBytes, nodeBytes, runeBytes = 48, 128, 5 // a short list of characters is stored inside its syntax node, and keeps that node alive
	bytes := nodeBytes + cap(prog.Inst)*instructionBytes
	seen := map[*rune]bool{}
	for i := range prog.Inst {
		if runes := prog.Inst[i].Rune; len(runes) > 0 && !seen[&runes[0]] {
			seen[&runes[0]] = true
			bytes += nodeBytes + len(runes)*2*runeBytes
		}
	}
	return int64(bytes)
}

// Matcher matches one pattern against many strings, one after another. It is not safe for concurrent use.
//
// It simulates the expression's NFA: it scans a string once and tracks all states that are possible at each position.
// Package regexp does the same but does not report the cost, and a short expression can take a million steps per string.
type Matcher struct {
	prog      *syntax.Prog
	now, next stateSet
	stack     []uint32
}

// NewMatcher returns a Matcher of the pattern.
func (p *Pattern) NewMatcher() *Matcher {
	n := len(p.prog.Inst)
	return &Matcher{prog: p.prog, now: newStateSet(n), next: newStateSet(n)}
}

// Match reports whether the whole string matches. It subtracts the cost from *steps. If that budget runs out, Match returns
// false and leaves *steps negative.
func (m *Matcher) Match(s string, steps *int) bool {
	after, size := runeAt(s, 0)
	m.now.clear()
	m.addEpsilonClosure(&m.now, uint32(m.prog.Start), syntax.EmptyOpContext(-1, after), steps)
	for at := 0; at < len(s) && len(m.now.list) > 0 && *steps >= 0; {
		r := after
		at += size
		after, size = runeAt(s, at)
		m.next.clear()
		context := syntax.EmptyOpContext(r, after)
		for _, pc := range m.now.list {
			*steps--
			if i := &m.prog.Inst[pc]; consumesRune(i, r) {
				m.addEpsilonClosure(&m.next, i.Out, context, steps)
			}
		}
		m.now, m.next = m.next, m.now
	}
	return *steps >= 0 && m.now.matched
}

// runeAt returns the rune at a byte position and its size. At the end of the string the rune is -1.
func runeAt(s string, at int) (r rune, size int) {
	if at >= len(s) {
		return -1, 0
	}
	return utf8.DecodeRuneInString(s[at:])
}

func consumesRune(i *syntax.Inst, r rune) bool {
	switch i.Op {
	case syntax.InstRune, syntax.InstRune1:
		return i.MatchRune(r)
	case syntax.InstRuneAny:
		return true
	case syntax.InstRuneAnyNotNL:
		return r != '\n'
	}
	return false
}

// addEpsilonClosure adds a state to the set, together with all states that can be reached from it without consuming a character.
func (m *Matcher) addEpsilonClosure(to *stateSet, pc uint32, context syntax.EmptyOp, steps *int) {
	m.stack = append(m.stack[:0], pc)
	for len(m.stack) > 0 && *steps >= 0 {
		pc := m.stack[len(m.stack)-1]
		m.stack = m.stack[:len(m.stack)-1]
		*steps--
		if !to.add(pc) {
			continue
		}
		switch i := &m.prog.Inst[pc]; i.Op {
		case syntax.InstAlt, syntax.InstAltMatch:
			m.stack = append(m.stack, i.Arg, i.Out)
		case syntax.InstCapture, syntax.InstNop:
			m.stack = append(m.stack, i.Out)
		case syntax.InstEmptyWidth:
			if syntax.EmptyOp(i.Arg)&^context == 0 {
				m.stack = append(m.stack, i.Out)
			}
		case syntax.InstMatch:
			to.matched = true // the pattern is anchored, so this state is reached only at the end of the string
		}
	}
}

// stateSet is a sparse set of instructions, which can be cleared in constant time. If instruction pc is in the set, place[pc]
// is its index in list.
type stateSet struct {
	list    []uint32
	place   []uint32
	matched bool
}

func newStateSet(instructions int) stateSet { return stateSet{place: make([]uint32, instructions)} }

func (s *stateSet) clear() { s.list, s.matched = s.list[:0], false }

func (s *stateSet) add(pc uint32) bool {
	if at := s.place[pc]; int(at) < len(s.list) && s.list[at] == pc {
		return false
	}
	s.place[pc] = uint32(len(s.list))
	s.list = append(s.list, pc)
	return true
}

// estimateInstructions returns about how many instructions an expression is compiled to. The result cannot overflow, because the parser
// rejects nested repetitions whose counts multiply to more than 1000.
func estimateInstructions(e *syntax.Regexp) int {
	n := 1
	switch e.Op {
	case syntax.OpLiteral:
		n = len(e.Rune)
	case syntax.OpCharClass:
		n += len(e.Rune) / 10
	}
	for _, sub := range e.Sub {
		n += estimateInstructions(sub)
	}
	if e.Op == syntax.OpRepeat {
		n *= max(e.Min, e.Max, 1)
	}
	return n
}
