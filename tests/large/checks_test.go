package large

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
)

// check returns an error if an answer is incomplete.
type check func(answer []byte) error

func checkAll(answer []byte, checks []check) error {
	var errs []error
	for _, c := range checks {
		errs = append(errs, c(answer))
	}
	return errors.Join(errs...)
}

// occurrences returns how often each name of the family is in the answer, at its full length.
func (f family) occurrences(answer []byte) []int {
	const digits = 5
	counts := make([]int, f.count)
	for {
		at := bytes.Index(answer, []byte(f.prefix))
		if at < 0 || len(answer)-at < nameBytes {
			return counts
		}
		n, err := strconv.Atoi(string(answer[at+len(f.prefix):][:digits]))
		isNumber := err == nil && n >= 0 && n < f.count
		if isNumber && string(answer[at:at+nameBytes]) == f.name(n) {
			counts[n]++
		}
		answer = answer[at+len(f.prefix):]
	}
}

// all wants each name of the families.
func all(families ...family) check {
	var checks []check
	for _, f := range families {
		checks = append(checks, f.want("at least once", func(count int) bool { return count > 0 }))
	}
	return func(answer []byte) error { return checkAll(answer, checks) }
}

// each wants each name of the family exactly so many times.
func each(f family, want int) check {
	return f.want(fmt.Sprint(want, " times"), func(count int) bool { return count == want })
}

func (f family) want(howOften string, isRight func(count int) bool) check {
	return func(answer []byte) error {
		wrong := slices.DeleteFunc(f.occurrences(answer), isRight)
		if len(wrong) > 0 {
			return fmt.Errorf("%d of the %d names %s* are not there %s; the first of them is there %d times",
				len(wrong), f.count, f.prefix, howOften, wrong[0])
		}
		return nil
	}
}

// times wants a text exactly so many times.
func times(text string, want int) check {
	return func(answer []byte) error {
		if got := bytes.Count(answer, []byte(text)); got != want {
			return fmt.Errorf("%q is there %d times, want %d", text, got, want)
		}
		return nil
	}
}

func lines(want int) check      { return times("\n", want) }
func without(text string) check { return times(text, 0) }

// has wants a match of the regular expression that format and args give.
func has(format string, args ...any) check {
	pattern := regexp.MustCompile(fmt.Sprintf(format, args...))
	return func(answer []byte) error {
		if !pattern.Match(answer) {
			return fmt.Errorf("nothing matches %q", pattern)
		}
		return nil
	}
}

var padding = regexp.MustCompile(`x{20,}| {20,}`)

// excerpt returns the beginning of an answer, with short names.
func excerpt(answer []byte) string {
	short := padding.ReplaceAll(answer[:min(len(answer), 20_000)], []byte("…"))
	return string(short[:min(len(short), 1500)])
}
