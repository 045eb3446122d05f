package limit

import "net/netip"

// Client is the key under which the use of a shared resource is counted. The resource's owner chooses what distinguishes clients
// with [ByPrincipal], [ByNetwork] or [ByPrincipalAndNetwork]. The other fields are zero.
type Client struct {
	Principal Principal // Invariant: Groups is empty, so that all logins of a user count together
	Listener  string
	Network   netip.Addr // Invariant: it is a result of NetworkOf
}

// Principal is the underlying type of auth.Principal, so each is assignable to the other. This package cannot use auth.Principal
// itself, because package auth imports this package.
type Principal = struct{ Type, Name, Groups string }

// ByPrincipal counts all connections of a principal as one client. It suits clients that have logged in, and whose addresses say
// little because they may all come through one proxy.
func ByPrincipal(principal Principal) Client {
	principal.Groups = ""
	return Client{Principal: principal}
}

// ByNetwork counts all connections from one network to a listener as one client. It suits clients that have not logged in. The
// listener may be "" if only one listener uses the resource.
func ByNetwork(listener string, address netip.Addr) Client {
	return Client{Listener: listener, Network: NetworkOf(address)}
}

// ByPrincipalAndNetwork counts all connections of a principal from one network as one client. It suits Kafka's listeners,
// where many machines may have one principal, such as ANONYMOUS.
func ByPrincipalAndNetwork(principal Principal, address netip.Addr) Client {
	principal.Groups = ""
	return Client{Principal: principal, Network: NetworkOf(address)}
}

// NetworkOf maps all addresses that one client can use to a single address. Most IPv6 hosts have a /64 network of their own
// and can use any address in it, so they could evade a per-address limit. Use NetworkOf only for such limits, because other
// machines may be in the same network.
func NetworkOf(address netip.Addr) netip.Addr {
	if address = address.Unmap(); address.Is4() {
		return address
	}
	network, _ := address.Prefix(64)
	return network.Addr()
}
