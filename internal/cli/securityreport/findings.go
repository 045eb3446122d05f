package securityreport

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata"
)

func (r *Report) add(f Finding) { r.Findings = append(r.Findings, f) }

// checkFreshness reports brokers whose permissions may differ from the stored ones.
func (r *Report) checkFreshness(c *cluster) {
	for _, i := range c.incidents {
		if i.Kind == incident.KindQuorum || i.Kind == incident.KindUnreadable {
			r.add(Finding{Kind: "old-permissions", Text: i.Text() + ".", Advice: "Next: " + i.Advice + "."})
		}
	}
}

// checkSettings reports what security.profile=strict would reject, and authorizers that differ.
func (r *Report) checkSettings(c *cluster) {
	r.addForBrokers(c, func(b *facts.Broker) (found []Finding) {
		for _, w := range b.Weaknesses {
			found = append(found, Finding{Kind: "setting", Text: w.Text, Advice: w.Fix()})
		}
		return found
	})
	if len(r.Access) > 1 {
		r.add(Finding{Kind: "setting", Text: "The brokers' authorizers have different settings, so permissions depend on the broker.",
			Advice: "Give all brokers the same settings; barnabas cluster status names the differences."})
	}
}

// usedCertificate is a certificate with the listeners of one broker that have it.
type usedCertificate struct {
	facts.Certificate
	listeners []string
}

func certificatesOf(b facts.Summary) (all []usedCertificate) {
	for _, l := range b.Listeners {
		for _, c := range l.Certificates {
			if i := slices.IndexFunc(all, func(u usedCertificate) bool { return u.Certificate == c }); i >= 0 {
				all[i].listeners = append(all[i].listeners, l.Name)
			} else {
				all = append(all, usedCertificate{c, []string{l.Name}})
			}
		}
	}
	return all
}

func (r *Report) checkCertificates() {
	for _, b := range r.Brokers {
		for _, l := range b.Listeners {
			if l.Revoked {
				r.add(Finding{Kind: "certificate", Advice: "Replace it in the listener's key store.",
					Text: fmt.Sprintf("On broker %d: the certificate of listener %s is revoked.", b.ID, l.Name)})
			}
		}
		for _, c := range certificatesOf(b) {
			if c.NotAfter.After(r.after(r.Limits.CertificateDays)) {
				continue
			}
			verb, advice := "expires", "Replace it in "+c.File+". The broker reads the file again without a restart."
			if c.NotAfter.Before(r.Time) {
				verb = "has expired"
			}
			if c.File == "" {
				advice = "Replace it in the ssl.* setting that holds it."
			}
			r.add(Finding{Kind: "certificate", Advice: advice,
				Text: fmt.Sprintf("On broker %d: the certificate %s (%s) %s at %s.", b.ID, c.Subject, c.Role, verb, formatTime(c.NotAfter))})
		}
	}
}

func (r *Report) checkACLs(c *cluster) {
	if c.acls == nil || c.acls.Len() == 0 {
		return
	}
	for _, principal := range slices.Sorted(maps.Keys(c.deniedNames)) {
		if f := c.deniedNames[principal]; f.IsUnchecked {
			r.addMissing("Whether the Deny for %s matches a client: %s", principal, f.Reason)
		} else {
			r.add(Finding{Kind: "inert-deny", Text: "No effect: " + f.Warning(principal) + ".", Advice: "Correct the name; barnabas acl lint lists its ACLs."})
		}
	}
	var broad []acl.Binding
	revealsSecrets := func(b *facts.Broker) bool { return !b.HidesTokenSecrets }
	for _, f := range c.acls.Lint(acl.LintOptions{HidesTokenSecrets: c.allResponded && !slices.ContainsFunc(c.brokers, revealsSecrets)}) {
		if f.Kind == acl.TooWide {
			broad = append(broad, *f.Binding)
			r.add(c.aclFinding("broad-acl", f.Binding, f.Text, "First create narrower ACLs for the clients that depend on it."))
		}
	}
	r.checkUnusedACLs(c, acl.NewSnapshot(slices.Values(broad)))
}

// isNeededWhileUnused reports whether an ACL may matter although it has decided no request. Denials are precautions. Controller
// listeners and the rule for protected topics do not count their use. And a broad ACL hides the use of those that replace it.
func (c *cluster) isNeededWhileUnused(b *acl.Binding, broad *acl.Snapshot) bool {
	protects := func(broker *facts.Broker) bool {
		return b.ResourceType == acl.TopicResource && broker.Authorizer != nil && slices.Contains(broker.Authorizer.ProtectedTopics, b.ResourceName)
	}
	hides := func(other *acl.Binding) bool {
		return other.Principal == b.Principal || isForMany(other.Principal) || isForMany(b.Principal)
	}
	return b.Permission == acl.Deny || allowsClusterAction(b) || slices.ContainsFunc(c.brokers, protects) ||
		slices.ContainsFunc(broad.Covering(acl.Resource{Type: b.ResourceType, Name: b.ResourceName}), hides)
}

func isForMany(principal string) bool {
	return principal == acl.WildcardPrincipal || strings.HasPrefix(principal, acl.GroupPrincipalType+":")
}

func allowsClusterAction(b *acl.Binding) bool {
	return b.ResourceType == acl.ClusterResource && (b.Operation == acl.All || b.Operation == acl.ClusterAction)
}

// aclFinding returns a finding with the command that deletes an ACL, unless that command could do harm.
func (c *cluster) aclFinding(kind string, b *acl.Binding, text, advice string) Finding {
	f := Finding{Kind: kind, Text: ops.FormatACL(b) + ": " + text + "."}
	allowsEveryone := func(broker *facts.Broker) bool { return broker.Authorizer != nil && broker.Authorizer.AllowEveryone }
	deletion := b.DeleteCommand()
	switch {
	case !c.allResponded || slices.ContainsFunc(c.brokers, allowsEveryone):
		f.Advice = "Delete it only if all brokers have allow.everyone.if.no.acl.found=false: otherwise a resource without ACLs is open to every user."
	case allowsClusterAction(b):
		f.Advice = "Delete it only if no node of the cluster depends on it."
	case deletion.Text() == "":
		f.Advice = "Delete it with an admin client: " + deletion.Reason() + "."
	default:
		f.Advice, f.Command = advice, deletion.Text()
	}
	return f
}

func (r *Report) checkPasswords(c *cluster) {
	keepsTimes := slices.ContainsFunc(c.brokers, func(b *facts.Broker) bool { return b.KeepsPasswordTimes })
	reported, untimed := map[string]bool{}, 0
	for _, p := range r.Passwords {
		switch {
		case p.Mechanism == auth.MechanismPlain || (p.Set.IsZero() && !keepsTimes):
			untimed++
		case p.Set.Before(r.after(-r.Limits.PasswordDays)) && !reported[p.User]:
			reported[p.User] = true
			age := "was set at " + formatTime(p.Set)
			if p.Set.IsZero() {
				age = "is of unknown age"
			}
			r.add(Finding{Kind: "password", Text: "The password of user " + p.User + " " + age + ".",
				Advice:  "Every client and every broker that logs in as this user needs the new password, and so does your own login if it is this one.",
				Command: suggest.Command("barnabas user password %s --generate", p.User).OrComment()})
		}
	}
	if untimed > 0 {
		r.addMissing("The age of %s: no time is kept for PLAIN, in ZooKeeper, or by controllers of Apache Kafka.", ops.FormatCount(untimed, "password"))
	}
}

// checkOldPasswords reports each user that has two valid passwords.
func (r *Report) checkOldPasswords() {
	reported := map[string]bool{}
	for _, p := range r.Passwords {
		if p.OldExpires.IsZero() || reported[p.User] {
			continue
		}
		reported[p.User] = true
		r.add(Finding{Kind: "password", Text: "The old password of user " + p.User + " is still valid, until " + formatTime(p.OldExpires) + ".",
			Advice:  "First give the new password to every client and every broker that logs in as this user.",
			Command: suggest.Command("barnabas user expire-old-password %s", p.User).OrComment()})
	}
}

func (r *Report) checkEncryption(c *cluster) {
	plain := slices.DeleteFunc(slices.Clone(r.Topics), func(t Topic) bool { return t.Internal || t.Encrypted == nil || *t.Encrypted })
	if len(plain) > 0 && slices.ContainsFunc(c.brokers, func(b *facts.Broker) bool { return b.CannotEncrypt }) {
		r.add(Finding{Kind: "encryption", Text: "The records of " + ops.FormatCount(len(plain), "topic") + " are not encrypted at rest.",
			Advice: "Barnabas encrypts them only with its own controllers. Use encrypted disks, or move the metadata with barnabas migrate."})
		return
	}
	if len(plain) > 0 && slices.ContainsFunc(c.brokers, func(b *facts.Broker) bool { return !b.EncryptionKey }) {
		r.add(Finding{Kind: "encryption", Text: "The cluster has no key, so the records of " + ops.FormatCount(len(plain), "topic") + " are not encrypted at rest.",
			Advice: "Write a key with barnabas key create FILE, set barnabas.encryption.key.file on all nodes, restart them, and run barnabas key status."})
		return
	}
	for _, t := range plain {
		r.add(Finding{Kind: "encryption", Text: "Topic " + t.Name + " is not encrypted at rest.", Advice: "The setting encrypts only new records.",
			Command: suggest.Command("barnabas config set topic %s %s=true", t.Name, metadata.EncryptionKey).OrComment()})
	}
}
