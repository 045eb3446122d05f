package console

import (
	"fmt"
	"html/template"
	"math"
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// functions are the functions that the page templates can call.
var functions = template.FuncMap{
	"bytes":    sizeText,
	"number":   numberText,
	"rate":     rateText,
	"join":     strings.Join,
	"plural":   func(n int, noun string) string { return numberText(n) + " " + ops.Plural(n, noun) },
	"ids":      func(ids []int32) string { return ops.JoinIDs(ids, ", ") },
	"brokers":  incident.NameBrokers,
	"parts":    splitAtCode,
	"visible":  escapeUnprintable,
	"title":    func(word string) string { return strings.ToUpper(word[:1]) + word[1:] },
	"millis":   ops.FormatMillis,
	"codes":    ops.FormatErrorCounts,
	"withUnit": ops.WithReadableUnit,

	"byteRate":  func(perSecond float64) string { return sizeText(int64(math.Ceil(perSecond))) + "/s" },
	"perSecond": func(perSecond float64) string { return rateText(int64(math.Ceil(60 * perSecond))) },
	"percent":   func(share float64) string { return fmt.Sprintf("%.0f%%", math.Ceil(100*share)) },

	"total":  func(t ops.Total) string { return t.Text(countText) },
	"age":    lagTimeText,
	"oldest": func(t ops.Total) string { return t.Text(lagTimeText) },

	"commandText":   commandText,
	"describeTopic": func(name string) suggest.Line { return suggest.Command("barnabas topic describe %s", name) },
	"topicPath": func(topic string, more ...any) string {
		path := "/topics/" + url.PathEscape(topic)
		for _, m := range more {
			path += "/" + fmt.Sprint(m)
		}
		return path
	},
	// link adds query parameters to a path. It builds the whole URL: if a template inserted only the query string,
	// html/template would escape the & between the parameters.
	"link": func(path string, pairs ...any) string {
		words := make([]string, len(pairs))
		for i := range pairs {
			words[i] = fmt.Sprint(pairs[i])
		}
		return path + "?" + queryOf(words...)
	},
	"list": func(words ...string) []string { return words },
	"date": func(t time.Time) string {
		if t.UnixMilli() < 0 { // the record has no timestamp
			return "–"
		}
		return t.UTC().Format("2006-01-02 15:04:05.000")
	},
}

// sizeText formats a number of bytes in human-readable units. A negative number means unknown.
func sizeText(n int64) string {
	if n < 0 {
		return "–"
	}
	if n < 1024 {
		return fmt.Sprintf("%d B", n)
	}
	f, unit := float64(n), 0
	for f >= 1023.5 && unit < 5 {
		f /= 1024
		unit++
	}
	digits := 1
	if f >= 99.95 {
		digits = 0
	}
	return strconv.FormatFloat(f, 'f', digits, 64) + " " + []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB"}[unit]
}

// numberText writes a number with a thin space between groups of three digits. A negative number is unknown.
func numberText(n any) string {
	s := fmt.Sprint(n)
	if strings.HasPrefix(s, "-") {
		return "–"
	}
	if len(s) < 5 {
		return s
	}
	var b strings.Builder
	for i, c := range s {
		if i > 0 && (len(s)-i)%3 == 0 {
			b.WriteRune('\u202f')
		}
		b.WriteRune(c)
	}
	return b.String()
}

// lagTimeText formats a lag in seconds. A negative number is unknown.
func lagTimeText(seconds int64) string {
	if seconds < 0 {
		return "–"
	}
	return ops.FormatLagSeconds(seconds)
}

// escapeUnprintable escapes the unprintable characters in text from a client. Such characters could reverse or hide the text that
// follows them.
func escapeUnprintable(s string) string {
	if !strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) || r == utf8.RuneError }) {
		return s
	}
	q := strconv.Quote(s)
	return strings.ReplaceAll(q[1:len(q)-1], `\"`, `"`)
}

// toSentence capitalizes the first letter of s and adds a full stop if there is none.
func toSentence(s string) string {
	if s == "" {
		return ""
	}
	first, size := utf8.DecodeRuneInString(s)
	s = string(unicode.ToUpper(first)) + strings.ReplaceAll(s[size:], "\n", "; ") // errors.Join puts each error on a line
	if !strings.HasSuffix(s, ".") {
		s += "."
	}
	return s
}

// commandText returns what the template "command" shows for a [suggest.Line], or for the text of a command that needs no check.
func commandText(command any) string {
	if line, ok := command.(suggest.Line); ok {
		return line.OrComment()
	}
	return fmt.Sprint(command)
}
