package securityreport

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// Limits say when something becomes a finding.
type Limits struct {
	PasswordDays    int32 `json:"passwordDays"`    // a password is older than this
	CertificateDays int32 `json:"certificateDays"` // a certificate expires within this time
	UnusedDays      int32 `json:"unusedDays"`      // no broker has seen an ACL or a user in use for this long
}

// Report is the state of a cluster's security.
type Report struct {
	Cluster   string           `json:"cluster"`
	Time      time.Time        `json:"time"`
	Limits    Limits           `json:"limits"`
	NotSeen   []string         `json:"notSeen"`
	Findings  []Finding        `json:"findings"`
	Brokers   []facts.Summary  `json:"brokers"`
	Access    []Access         `json:"access"`    // more than one if the brokers' authorizers differ
	OtherACLs []string         `json:"otherACLs"` // on groups, transactional ids, users and delegation tokens
	Passwords []facts.Password `json:"passwords"`
	Topics    []Topic          `json:"topics"`
}

// Finding is something to fix or, if its kind is [KindTrusted], to know.
type Finding struct {
	Kind    string `json:"kind"`
	Text    string `json:"text"`
	Advice  string `json:"advice"`
	Command string `json:"command,omitempty"` // for a shell; empty if a file has to change, or if no command is safe
}

// Topic says whether a topic's new records are encrypted at rest.
type Topic struct {
	Name      string `json:"name"`
	Internal  bool   `json:"internal,omitempty"`
	Encrypted *bool  `json:"encrypted"` // nil if that is unknown
}

func (c *cluster) report(now time.Time, limits Limits) *Report {
	r := &Report{Cluster: c.id, Time: now.UTC(), Limits: limits, NotSeen: append([]string{}, c.notSeen...), Findings: []Finding{},
		Brokers: []facts.Summary{}, Access: []Access{}, OtherACLs: []string{}, Passwords: []facts.Password{}, Topics: append([]Topic{}, c.topics...)}
	hidden := 0
	for _, b := range c.brokers {
		r.Brokers = append(r.Brokers, b.Summary)
		r.Passwords = append(r.Passwords, b.Passwords...)
		hidden = max(hidden, b.TopicCount-len(c.topics))
	}
	if hidden > 0 {
		r.addMissing("%s on which this user lacks Describe.", ops.FormatCount(hidden, "topic"))
	}
	if len(c.brokers) == 0 {
		r.addMissing("Who can do what, and whether topics are hidden from this user: no broker has reported its settings.")
	}
	// Each broker lists the SCRAM users. The latest time counts, because a broker may lag.
	slices.SortFunc(r.Passwords, func(a, b facts.Password) int {
		return cmp.Or(cmp.Compare(a.User, b.User), cmp.Compare(a.Mechanism, b.Mechanism), b.Set.Compare(a.Set), b.OldExpires.Compare(a.OldExpires))
	})
	r.Passwords = slices.CompactFunc(r.Passwords, func(a, b facts.Password) bool { return a.User == b.User && a.Mechanism == b.Mechanism })
	r.addAccess(c)
	r.addOtherACLs(c)
	r.checkFreshness(c)
	r.checkSettings(c)
	r.checkCertificates()
	r.checkACLs(c)
	r.checkPasswords(c)
	r.checkOldPasswords()
	r.checkUsers(c)
	r.checkEncryption(c)
	r.checkSafeguards(c)
	r.checkTokens(c)
	r.checkMirrors(c)
	r.addForBrokers(c, trustedParties)
	return r
}

func (r *Report) addMissing(format string, args ...any) {
	r.NotSeen = append(r.NotSeen, fmt.Sprintf(format, args...))
}

// after returns the time some days after the report.
func (r *Report) after(days int32) time.Time { return r.Time.AddDate(0, 0, int(days)) }

func formatTime(t time.Time) string {
	if t.IsZero() {
		return "unknown"
	}
	return t.UTC().Format("2006-01-02 15:04 UTC")
}

func formatBrokers(ids []int32) string {
	return ops.Plural(len(ids), "broker") + " " + ops.FormatIDs(ids)
}
