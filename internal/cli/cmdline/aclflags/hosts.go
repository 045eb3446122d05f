package aclflags

import (
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
)

// WarnOfHostNames writes a warning for each host that is a name. Brokers store such an ACL, but it matches no client.
func (o *Options) WarnOfHostNames(w io.Writer) {
	for _, host := range slices.Concat(o.AllowHosts, o.DenyHosts) {
		address, _, _ := strings.Cut(strings.TrimSpace(host), "/")
		if _, err := netip.ParseAddr(address); err != nil && address != acl.Wildcard {
			fmt.Fprintf(w, "warning: an ACL for the host %q never matches; use an IP address or a network\n", host)
		}
	}
}
