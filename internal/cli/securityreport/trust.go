package securityreport

import (
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// The findings of this file are about what has power over the cluster without an ACL. They follow the table "What is trusted"
// in docs/reference/threat-model.md.

// KindTrusted is the kind of a finding that belongs to the way in which a cluster is run, and that no setting fixes.
const KindTrusted = "trusted"

// NeedsAction reports whether the report has a part that it has not seen, or a finding of another kind than [KindTrusted].
func (r *Report) NeedsAction() bool {
	return len(r.NotSeen) > 0 || slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.Kind != KindTrusted })
}

// addForBrokers adds what find returns for each broker. Equal findings become one, which names its brokers. Their texts
// have no full stop.
func (r *Report) addForBrokers(c *cluster, find func(*facts.Broker) []Finding) {
	var found []Finding
	brokers := map[Finding][]int32{}
	for _, b := range c.brokers {
		for _, f := range find(b) {
			if brokers[f] == nil {
				found = append(found, f)
			}
			if !slices.Contains(brokers[f], b.ID) {
				brokers[f] = append(brokers[f], b.ID)
			}
		}
	}
	for _, f := range found {
		f.Text = "On " + formatBrokers(brokers[f]) + ": " + f.Text + "."
		r.add(f)
	}
}

// checkSafeguards reports what is missing to notice or to end the misuse of a permission.
func (r *Report) checkSafeguards(c *cluster) {
	r.addForBrokers(c, func(b *facts.Broker) (found []Finding) {
		if !b.AuditLog {
			found = append(found, Finding{Kind: "audit", Text: "there is no audit log",
				Advice: "Set barnabas.audit.log.file to a path in the broker's configuration, and restart it."})
		}
		if b.HasObjectStore && !b.EncryptionKey {
			found = append(found, Finding{Kind: "object-store", Advice: "Give the cluster a key with barnabas.encryption.key.file.",
				Text: "the cluster has no key, so a writer of its object store can change records, and choose the ACLs of a restore"})
		}
		for _, l := range b.Listeners {
			found = append(found, r.revocationFindings(l)...)
		}
		return append(found, findLoginsWithoutGroups(b)...)
	})
}

// findLoginsWithoutGroups reports the listeners at which a person can log in without the groups of the directory.
func findLoginsWithoutGroups(b *facts.Broker) (found []Finding) {
	for _, l := range b.Listeners {
		if len(l.WithoutDirectoryGroups) > 0 {
			found = append(found, Finding{Kind: "directory",
				Advice: "barnabas.ldap.lookup.enable covers tickets, certificates and primary groups. For other logins, allow nothing to User:*.",
				Text:   "at listener " + l.Name + ", a Deny for a group of the directory has no effect on " + strings.Join(l.WithoutDirectoryGroups, ", ")})
		}
	}
	return found
}

func hasAccounts(l facts.Listener) bool {
	return slices.Contains(l.GroupsFrom, auth.FromPAC) || slices.Contains(l.GroupsFrom, auth.FromLDAP)
}

func (r *Report) revocationFindings(l facts.Listener) (found []Finding) {
	if slices.Contains(l.Logins, "certificate") && len(l.RevocationLists) == 0 {
		found = append(found, Finding{Kind: "revocation", Advice: "Name the authority's list in barnabas.tls.crl.files, even if it is empty.",
			Text: "listener " + l.Name + " has no revocation list, so a stolen certificate logs in until it expires"})
	}
	for _, list := range l.RevocationLists {
		if !list.NextUpdate.IsZero() && list.NextUpdate.Before(r.Time) {
			found = append(found, Finding{Kind: "revocation", Advice: "Replace it in " + list.File + ". The broker reads the file again without a restart.",
				Text: fmt.Sprintf("the revocation list of %s is out of date since %s", list.Issuer, formatTime(list.NextUpdate))})
		}
	}
	return found
}

// checkTokens reports the delegation tokens that give more than the permissions of the user that has created them, or every permission.
func (r *Report) checkTokens(c *cluster) {
	leftOut := 0
	r.addForBrokers(c, func(b *facts.Broker) (found []Finding) {
		leftOut = max(leftOut, b.TokensLeftOut)
		for _, t := range b.Tokens {
			owner := t.Owner
			if t.OfSuperUser {
				owner = "the super user " + owner
			}
			found = append(found, Finding{Kind: "token", Advice: "A token outlives passwords and ACLs on its creation. End it with barnabas token expire.",
				Text: fmt.Sprintf("%s has created %s with the permissions of %s", t.Requester, ops.FormatCount(t.Count, "delegation token"), owner)})
		}
		return found
	})
	if leftOut > 0 {
		r.addMissing("The delegation tokens of %s of owner and requester: barnabas token list shows them.", ops.FormatCount(leftOut, "more pair"))
	}
}

// checkMirrors reports the sources of mirrors.
func (r *Report) checkMirrors(c *cluster) {
	r.addForBrokers(c, func(b *facts.Broker) (found []Finding) {
		for _, m := range b.Mirrors {
			source := fmt.Sprintf("the source of mirror %s (%s) decides", m.Name, m.From)
			if m.CopiesACLs {
				found = append(found, Finding{Kind: "mirror", Text: source + " who may use the mirror's topics, and all groups that match",
					Advice: "Review the source with the same care as this cluster, or create the mirror again without the copy of ACLs."})
			} else {
				found = append(found, trusted(source+" about the records, retention and offsets of the mirror's topics"))
			}
		}
		return found
	})
}

func trusted(text string) Finding {
	return Finding{Kind: KindTrusted, Text: text, Advice: "There is nothing to fix here. Check who controls that."}
}

// issuers has, for a login in [facts.Listener.Logins], the party that vouches for the client's name.
var issuers = map[string]string{
	"certificate":             "each authority in its trust store",
	"access token":            "the issuer of access tokens",
	auth.MechanismOAuthBearer: "the issuer of access tokens",
	auth.MechanismGSSAPI:      "the Kerberos KDC",
}

// trustedParties returns the findings of the kind [KindTrusted] for one broker, other than mirrors.
func trustedParties(b *facts.Broker) (found []Finding) {
	everything := "root and the broker's user on each node can do everything"
	if a := b.Authorizer; a != nil && len(a.SuperUsers) > 0 {
		everything += ", and so can the super users " + strings.Join(a.SuperUsers, "; ")
	}
	found = append(found, trusted(everything))
	for _, l := range b.Listeners {
		if hasAccounts(l) {
			found = append(found, trusted("at listener "+l.Name+", the directory can give a client any account and any group"))
		}
		for _, login := range l.Logins {
			if strings.HasPrefix(login, auth.MechanismGSSAPI) && slices.Contains(l.GroupsFrom, auth.FromPAC) {
				continue
			}
			if issuer := issuers[strings.TrimSuffix(login, " with certificate")]; issuer != "" {
				found = append(found, trusted(fmt.Sprintf("at listener %s, %s can give a client any name, also that of a super user", l.Name, issuer)))
			}
		}
	}
	if !b.KeepsPasswordTimes {
		found = append(found, trusted("ZooKeeper or the controllers of Apache Kafka keep the metadata, and can change users and ACLs"))
	}
	if len(b.TrustedProxies) > 0 {
		found = append(found, trusted("the proxies at "+join(b.TrustedProxies)+" choose the address of an HTTP client, and may see its password"))
	}
	return found
}
