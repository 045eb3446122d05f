package kerberos

import (
	"fmt"
	"slices"
	"strings"

	"github.com/jcmturner/gokrb5/v8/iana/trtype"
	"github.com/jcmturner/gokrb5/v8/messages"
)

// maxPathBytes bounds the client's realm together with the transited field. The KDC of another realm chooses both.
const maxPathBytes = 1024

// checkTransit checks the realms that a ticket has passed between the realm of its client and that of the service (RFC 4120,
// section 2.7). Each of them could have made up the client, so each must lie between the two realms in the hierarchy of their
// names, or be listed for them in [capaths]. conf may be nil.
func checkTransit(conf *Conf, transited messages.TransitedEncoding, client, service string) error {
	field := strings.TrimSuffix(string(transited.Contents), "\x00") // some KDCs include the end of a C string
	if field == "" {
		return nil
	}
	// A slash begins a realm name in the style of X.500, and a backslash quotes a character that no domain has.
	if transited.TRType != trtype.DOMAIN_X500_COMPRESS || strings.ContainsAny(field, `/\`) || len(field)+len(client) > maxPathBytes {
		return fmt.Errorf("the ticket from realm %.100q came through realms that cannot be checked: %.100q", client, field)
	}
	allowed := hierarchyPath(client, service)
	if conf != nil {
		allowed = append(allowed, conf.trustPath(client, service)...)
	}
	for _, realm := range transitedRealms(field, client, service) {
		if !slices.Contains(allowed, realm) {
			return fmt.Errorf("the ticket came through realm %.100q, which is not between %.100q and %q in the hierarchy of realms or in [capaths] of krb5.conf",
				realm, client, service)
		}
	}
	return nil
}

// transitedRealms decodes a transited field (RFC 4120, section 3.3.3.2), which is a list with commas. A name that ends with a dot
// is completed by the name before it: "EXAMPLE.COM,EU." stands for EXAMPLE.COM and EU.EXAMPLE.COM. An empty name stands for all
// realms of the hierarchy between its neighbours, where the client's realm is before the list, and the service's is after it.
func transitedRealms(field, client, service string) (realms []string) {
	previous, hasGap := client, false
	for name := range strings.SplitSeq(field, ",") {
		if name == "" {
			hasGap = true
			continue
		}
		if strings.HasSuffix(name, ".") && len(realms) > 0 {
			name += previous
		}
		if hasGap {
			realms = append(realms, hierarchyPath(previous, name)...)
		}
		realms, previous, hasGap = append(realms, name), name, false
	}
	if hasGap {
		realms = append(realms, hierarchyPath(previous, service)...)
	}
	return realms
}

// hierarchyPath returns two realms, and their ancestors up to the nearest one that they have in common. If they have none, as with
// a trust between two forests, it returns all their ancestors.
func hierarchyPath(from, to string) []string {
	up, down := withAncestors(from), withAncestors(to)
	for i, realm := range up {
		if common := slices.Index(down, realm); common >= 0 {
			return slices.Concat(up[:i+1], down[:common])
		}
	}
	return slices.Concat(up, down)
}

// withAncestors returns EU.EXAMPLE.COM, EXAMPLE.COM and COM for the first of them.
func withAncestors(realm string) (realms []string) {
	for hasParent := true; hasParent; _, realm, hasParent = strings.Cut(realm, ".") {
		realms = append(realms, realm)
	}
	return realms
}
