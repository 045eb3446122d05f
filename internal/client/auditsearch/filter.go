package auditsearch

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
)

// Filter selects entries. An empty field matches every entry.
type Filter struct {
	Principal, Topic, Peer, API, Operation string
	Token, Serial                          string
	Kind                                   audit.Kind
	Outcome                                audit.Outcome
	OldPassword                            bool
	Since, Until                           time.Time
}

// isInPeriod also accepts a count of events if a part of its time is in the period.
func (f *Filter) isInPeriod(e *audit.Event) bool {
	first := e.Time
	if e.Repeated > 0 {
		first = cmp.Or(e.Since, e.Time)
	}
	return !e.Time.Before(f.Since) && (f.Until.IsZero() || first.Before(f.Until))
}

// matches applies all fields but the times. The entries that only serve the search itself match only if the filter names them.
func (f *Filter) matches(e *audit.Event) bool {
	if (e.Kind == audit.Coverage && f.Kind == "") || (e.Outcome == audit.Ended && f.Outcome == "") {
		return false
	}
	return cmp.Or(f.Kind, e.Kind) == e.Kind && cmp.Or(f.Outcome, e.Outcome) == e.Outcome && f.matchesNames(e)
}

func (f *Filter) matchesNames(e *audit.Event) bool {
	return f.matchesPrincipal(e) && cmp.Or(f.Peer, e.Peer) == e.Peer && f.matchesCredential(e) && f.matchesTopic(e) &&
		strings.EqualFold(cmp.Or(f.API, e.API), e.API) && strings.EqualFold(cmp.Or(f.Operation, e.Operation), e.Operation)
}

// matchesPrincipal takes a name without a type for that of a user or an account.
func (f *Filter) matchesPrincipal(e *audit.Event) bool {
	switch {
	case f.Principal == "":
		return true
	case strings.Contains(f.Principal, ":"):
		return concerns(e, f.Principal)
	}
	return concerns(e, "User:"+f.Principal) || concerns(e, "Account:"+f.Principal) || concernsAccountOfAnyDomain(e, f.Principal)
}

// concernsAccountOfAnyDomain finds Account:alice@EXAMPLE.COM by the name alice, with which she logs in.
func concernsAccountOfAnyDomain(e *audit.Event, name string) bool {
	prefix := "Account:" + name + "@"
	return strings.HasPrefix(e.Principal, prefix) || strings.HasPrefix(e.Tried, prefix) ||
		slices.ContainsFunc(e.Changes, func(c audit.Change) bool { return strings.Contains(c.What+" "+c.Resource, " "+prefix) })
}

// concerns reports whether the principal has acted, has been tried in a login, or is the subject of a change.
func concerns(e *audit.Event, principal string) bool {
	if slices.Contains([]string{e.Principal, e.Tried, e.Previous, e.Requester}, principal) {
		return true
	}
	user, isUser := strings.CutPrefix(principal, "User:")
	if e.Kind == audit.Authentication && e.Outcome == audit.Failed && e.Tried == "" { // stored logs may have the name only in the reason
		return strings.HasSuffix(e.Reason, " of "+principal) || (isUser && strings.Contains(e.Reason, fmt.Sprintf("user %q", user)))
	}
	return slices.ContainsFunc(e.Changes, func(c audit.Change) bool {
		if c.Resource == principal || hasWord(c.What, principal) || (strings.HasPrefix(c.Resource, "ACL ") && hasWord(c.Resource, principal)) {
			return true
		}
		if entity, isQuota := strings.CutPrefix(c.Resource, "Quota:"); isQuota {
			return isUser && (strings.HasPrefix(entity+",client-id=", "user="+user+",client-id=") || strings.HasSuffix(entity, ",user="+user))
		}
		return isUser && e.API == applyAPI && hasWord(c.Resource, "user "+user)
	})
}

// applyAPI marks the entries of barnabas.apply.files. They name their resources in words, such as "topic orders".
const applyAPI = "Apply"

// hasWord reports whether a text has the word as a whole. A comma alone does not end a word, because the name of a certificate has some.
func hasWord(text, word string) bool {
	text = " " + text + " "
	return slices.ContainsFunc([]string{" " + word + " ", " " + word + ", ", "=" + word + " ", "=" + word + ", "},
		func(whole string) bool { return strings.Contains(text, whole) })
}

func (f *Filter) matchesCredential(e *audit.Event) bool {
	if f.OldPassword && !e.OldPassword {
		return false
	}
	changesToken := func(c audit.Change) bool { return c.Resource == "DelegationToken:"+f.Token }
	if f.Token != "" && e.Token != f.Token && !slices.ContainsFunc(e.Changes, changesToken) {
		return false
	}
	return f.Serial == "" || (e.Serial != "" && serialDigits(e.Serial) == serialDigits(f.Serial))
}

// serialDigits normalizes a serial number. Tools print it in either case, with or without colons and leading zeros.
func serialDigits(serial string) string {
	return strings.TrimLeft(strings.ToUpper(strings.ReplaceAll(serial, ":", "")), "0")
}

func (f *Filter) matchesTopic(e *audit.Event) bool {
	return f.Topic == "" || f.coversTopic(e.Resource) || slices.ContainsFunc(e.Changes, func(c audit.Change) bool {
		switch e.API {
		case "AlterReplicaLogDirs", "AlterPartitionReassignments", "ElectLeaders", "DeleteRecords", "WriteTxnMarkers":
			withoutPartition := c.Resource[:max(0, strings.LastIndexByte(c.Resource, '-'))]
			return f.coversTopic(withoutPartition)
		case applyAPI:
			_, pattern, _ := strings.Cut(c.Resource, " on ")
			words := strings.Fields(pattern) // such as prefixed topic pay
			return c.Resource == "topic "+f.Topic || (len(words) >= 3 && f.coversTopic(words[1]+":"+strings.ToUpper(words[0])+":"+words[2]))
		}
		return f.coversTopic(c.Resource)
	})
}

// coversTopic reports whether a resource is the topic, or the pattern of an ACL that applies to it.
func (f *Filter) coversTopic(resource string) bool {
	kind, name, _ := strings.Cut(resource, ":")
	if !strings.EqualFold(kind, "Topic") {
		return false
	}
	switch pattern, rest, hasPattern := strings.Cut(name, ":"); {
	case !hasPattern:
		return name == f.Topic
	case pattern == "PREFIXED":
		return strings.HasPrefix(f.Topic, rest)
	default:
		return rest == f.Topic || rest == "*"
	}
}

// mayMatchAccesses reports whether reads and writes of topics belong into the result.
func (f *Filter) mayMatchAccesses() bool {
	isAmong := func(text string, choices ...string) bool {
		return text == "" || slices.Contains(choices, strings.ToLower(text))
	}
	return cmp.Or(f.Kind, audit.Access) == audit.Access && cmp.Or(f.Outcome, audit.Allowed) == audit.Allowed && !f.OldPassword &&
		isAmong(f.API, "produce", "fetch", "sharefetch") && isAmong(f.Operation, "read", "write")
}

// mayMatchControllers reports whether an entry of a dedicated controller can match. Such a node records the logins and denials at its
// listener, and the changes that tools make there.
func (f *Filter) mayMatchControllers() bool { return f.Kind != audit.Access }

// mayMatchHiddenNames reports whether the filter asks for the failed logins of a name.
func (f *Filter) mayMatchHiddenNames() bool {
	isUser := strings.HasPrefix(f.Principal, "User:") || (f.Principal != "" && !strings.Contains(f.Principal, ":"))
	return isUser && cmp.Or(f.Kind, audit.Authentication) == audit.Authentication && cmp.Or(f.Outcome, audit.Failed) == audit.Failed
}

// mayMatchSpans reports whether the first entry of an [audit.Span] can match.
func (f *Filter) mayMatchSpans() bool {
	mayMatchLogins := cmp.Or(f.Kind, audit.Authentication) == audit.Authentication && f.Topic+f.API+f.Operation == "" &&
		(f.Outcome == "" || f.Outcome == audit.Succeeded || f.Outcome == audit.Continued)
	return mayMatchLogins || f.mayMatchAccesses()
}

// scan returns the request for all lines that may match, without the times.
func (f *Filter) scan() adminapi.AuditScan {
	req := adminapi.AuditScan{Texts: f.texts()}
	for _, field := range [][2]string{{`"api":"`, f.API}, {`"operation":"`, f.Operation}, {"", serialDigits(f.Serial)}} {
		// Other characters may be escaped in a line, or have their other case outside ASCII.
		isPlain := !strings.ContainsFunc(field[1], func(c rune) bool { return c > unicode.MaxASCII || !unicode.In(c, unicode.Letter, unicode.Digit) })
		if field[1] != "" && isPlain {
			req.TextsInAnyCase = append(req.TextsInAnyCase, []byte(field[0]+field[1]))
		}
	}
	return req
}

// texts returns the value for adminapi.AuditScan.Texts. Each line that matches has these texts, and so has the second entry of its span.
func (f *Filter) texts() (all [][][]byte) {
	add := func(choices ...string) {
		var list [][]byte
		for _, text := range choices {
			list = append(list, []byte(text))
		}
		all = append(all, list)
	}
	escaped := func(text string) string {
		quoted, _ := json.Marshal(text) // a string cannot fail
		return string(quoted[1 : len(quoted)-1])
	}
	if f.Principal != "" {
		choices := []string{escaped(strings.TrimPrefix(f.Principal, "User:"))}
		if f.mayMatchHiddenNames() { // for noteHiddenName
			choices = append(choices, audit.HiddenNameText)
		}
		add(choices...)
	}
	for _, text := range []string{f.Token, f.Peer} {
		if text != "" {
			add(escaped(text))
		}
	}
	if f.Topic != "" {
		add(escaped(f.Topic), ":PREFIXED:", `:*"`, `"api":"`+applyAPI+`"`)
	}
	if f.OldPassword {
		add(`"oldPassword":true`)
	}
	if f.Kind != "" {
		add(`"kind":"` + string(f.Kind) + `"`)
	}
	if f.Outcome != "" && !f.mayMatchSpans() {
		add(`"outcome":"` + string(f.Outcome) + `"`)
	}
	return all
}
