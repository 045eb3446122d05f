package ops

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
)

// HostsThatDiffer returns the hosts of the ACLs by which some clients get the opposite decision, if x was made without an
// address. Such an explanation holds only for the addresses that no ACL names.
func HostsThatDiffer(authorizer *acl.StandardAuthorizer, x acl.Explanation) (hosts []string) {
	if x.Action.Host.IsValid() {
		return nil
	}
	for _, c := range x.ACLs {
		for _, address := range bordersOf(c.Binding.Host) {
			d := authorizer.Authorize(x.Action.Principal, address, x.Action.Operation, x.Action.Resource)
			if d.Denied() != x.Decision.Denied() && d.Binding != nil {
				hosts = append(hosts, d.Binding.Host)
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(hosts)))
}

// bordersOf returns the first address of an ACL's host, and the first one behind it. Networks can be nested, and a decision can
// change only at such an address.
func bordersOf(host string) []netip.Addr {
	if address, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{address, address.Next()}
	}
	network, err := netip.ParsePrefix(host)
	if err != nil {
		return nil
	}
	first := network.Masked().Addr()
	bytes := first.AsSlice()
	for bit := network.Bits(); bit < first.BitLen(); bit++ {
		bytes[bit/8] |= 0x80 >> (bit % 8)
	}
	last, _ := netip.AddrFromSlice(bytes)
	return []netip.Addr{first, last.Next()}
}

// DescribeHostsThatDiffer returns the verdict for a result of [HostsThatDiffer] that is not empty.
func DescribeHostsThatDiffer(x acl.Explanation, hosts []string) string {
	there, elsewhere := "denied", "allowed"
	if x.Decision.Denied() {
		there, elsewhere = elsewhere, there
	}
	return fmt.Sprintf("depends on the address: it is %s by the ACLs for %s, and otherwise %s", there, strings.Join(hosts, ", "), elsewhere)
}
