package condition

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
)

const (
	maxTimeBytes = 48
	timeSteps    = 30
)

var (
	errTimestamp = errors.New(`a timestamp compares only with one such as "2026-01-31T12:00:00Z"`)
	errLocal     = errors.New(`a date or a local timestamp compares only with one without a zone, such as "2026-01-31" or "2026-01-31T12:00:00"`)
	errTimeOfDay = errors.New(`a time of day compares only with one such as "12:00:00"`)
	errDuration  = errors.New(`a duration compares only with one such as "90s", "1h30m" or "P2DT1H", without months and below 290 years`)
)

// areTimes reports whether a schema says that one of two values is a time or a duration. Two numbers compare as numbers.
func areTimes(a, b *value) bool {
	return max(a.meaning, b.meaning) >= document.Timestamp && (a.kind != kindNumber || b.kind != kindNumber)
}

// compareTimes reads both values as the type of the one that is a time or a duration.
func (e *Evaluator) compareTimes(a, b value) (order int, _ error) {
	e.steps -= timeSteps
	if bytes.Equal(a.text, b.text) {
		return 0, nil
	}
	as := max(a.meaning, b.meaning)
	x, errA := e.timeOf(a, as)
	y, errB := e.timeOf(b, as)
	return x.Compare(y), cmp.Or(errA, errB)
}

// timeOf returns a time of day or a duration as that much time after the start of 1970.
func (e *Evaluator) timeOf(v value, as document.LogicalType) (at time.Time, problem error) {
	var ok, hasZone bool
	switch {
	case as >= document.Duration:
		e.steps -= 4 * timeSteps
		d, isDuration := parseDuration(v.text, as)
		at, ok, problem = time.Unix(0, int64(d)), isDuration, errDuration
	case as == document.TimeOfDay:
		at, _, ok = parseTimestamp(append([]byte("1970-01-01T"), v.text...))
		problem = errTimeOfDay
	case as == document.LocalTimestamp:
		at, hasZone, ok = parseTimestamp(v.text)
		ok, problem = ok && !hasZone, errLocal
	case as == document.Milliseconds && v.meaning != document.Timestamp && skipNumber(v.text, 0) == len(v.text):
		ms, err := strconv.ParseInt(string(v.text), 10, 64)
		at, ok, problem = time.UnixMilli(ms), err == nil, errTimestamp
	default:
		at, _, ok = parseTimestamp(v.text)
		problem = errTimestamp
	}
	if ok {
		return at, nil
	}
	return at, problem
}

// compareTimestampTexts compares two texts for which no schema has a type of time, if both are timestamps.
func (e *Evaluator) compareTimestampTexts(a, b []byte) (order int, ok bool) {
	if !beginsWithDate(a) || !beginsWithDate(b) {
		return 0, false
	}
	e.steps -= timeSteps
	x, _, okA := parseTimestamp(a)
	y, _, okB := parseTimestamp(b)
	return x.Compare(y), okA && okB
}

func beginsWithDate(text []byte) bool {
	return len(text) >= len(time.DateOnly) && text[4] == '-' && text[7] == '-' && skipDigits(text[:4], 0) == 4
}

// parseTimestamp reads RFC 3339, in which the zone, the seconds or the whole time may be missing. It completes the text, because
// trying several layouts for each record would be slow.
func parseTimestamp(text []byte) (at time.Time, hasZone, ok bool) {
	if !beginsWithDate(text) || len(text) > maxTimeBytes {
		return at, false, false
	}
	date, clock, zone := text[:len(time.DateOnly)], text[len(time.DateOnly):], []byte("Z")
	if len(clock) == 0 {
		clock = []byte("T00:00")
	}
	if i := bytes.LastIndexAny(clock, "Zz+-"); i > 0 {
		clock, zone, hasZone = clock[:i], clock[i:], true
	}
	full := append(make([]byte, 0, 2*maxTimeBytes), date...)
	full = append(append(full, 'T'), bytes.TrimSpace(clock[1:])...)
	if len(full) == len("2006-01-02T15:04") {
		full = append(full, ":00"...)
	}
	switch {
	case string(zone) == "z":
		full = append(full, 'Z')
	case len(zone) == len("+01"):
		full = append(append(full, zone...), ":00"...)
	case len(zone) == len("+0100"):
		full = append(full, zone[0], zone[1], zone[2], ':', zone[3], zone[4])
	default:
		full = append(full, zone...)
	}
	err := at.UnmarshalText(full)
	return at, hasZone, err == nil && strings.IndexByte("Tt ", clock[0]) >= 0
}

var isoDuration = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^(-?)P(?:0Y)?(?:0M)?(?:(\d{1,6})W)?(?:(\d{1,6})D)?(?:T((?:\d+H)?(?:\d+M)?(?:[\d.]+S)?))?$`)
})

// parseDuration reads the notations of Go, which includes that of Protobuf, of ISO 8601, and of Avro. A day has 24 hours.
func parseDuration(data []byte, as document.LogicalType) (time.Duration, bool) {
	if len(data) > maxTimeBytes {
		return 0, false
	}
	text := string(data)
	if m := isoDuration().FindStringSubmatch(text); m != nil && strings.ContainsAny(text, "WDHMS") {
		weeks, _ := strconv.Atoi(m[2]) // 0 if there are none
		days, _ := strconv.Atoi(m[3])
		text = fmt.Sprintf("%s%dh%s", m[1], 24*(7*weeks+days), strings.ToLower(m[4]))
	} else if rest, hasNoMonths := strings.CutPrefix(text, "\x00\x00\x00\x00"); hasNoMonths && as == document.AvroDuration {
		var packed []byte
		for _, r := range rest {
			packed = append(packed, byte(r))
		}
		if len(packed) == 8 {
			text = fmt.Sprintf("%dh%dms", 24*int64(binary.LittleEndian.Uint32(packed)), binary.LittleEndian.Uint32(packed[4:]))
		}
	}
	d, err := time.ParseDuration(text)
	return d, err == nil
}
