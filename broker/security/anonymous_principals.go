package security

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// addressPrincipals is the setting barnabas.address.principals, sorted with the longest prefixes first.
type addressPrincipals []addressPrincipal

type addressPrincipal struct {
	prefix    netip.Prefix
	principal auth.Principal
}

// parseAddressPrincipals reads 10.1.0.0/16=User:batch;10.2.0.1=User:cron.
func parseAddressPrincipals(text string) (addressPrincipals, error) {
	var m addressPrincipals
	for part := range strings.SplitSeq(text, ";") {
		if part = strings.TrimSpace(part); part == "" {
			continue
		}
		address, name, ok := strings.Cut(part, "=")
		if !ok {
			return nil, fmt.Errorf("expected address/bits=Type:name but got %s", part)
		}
		prefix, err := config.ParseNetwork(strings.TrimSpace(address))
		if err != nil {
			return nil, err
		}
		p, err := readPrincipal(name)
		if err != nil {
			return nil, err
		}
		for _, have := range m {
			if have.prefix == prefix {
				return nil, fmt.Errorf("%s appears twice", prefix)
			}
		}
		m = append(m, addressPrincipal{prefix, p})
	}
	slices.SortStableFunc(m, func(x, y addressPrincipal) int { return cmp.Compare(y.prefix.Bits(), x.prefix.Bits()) })
	return m, nil
}

func readPrincipal(text string) (auth.Principal, error) {
	kind, name, ok := strings.Cut(strings.TrimSpace(text), ":")
	if !ok || kind == "" || name == "" {
		return auth.Principal{}, fmt.Errorf("expected a principal Type:name but got %q", text)
	}
	return auth.Principal{Type: kind, Name: name}, nil
}

// find returns the principal for an address, using the longest matching prefix. The address must not have an IPv6 zone.
func (m addressPrincipals) find(ip netip.Addr) (auth.Principal, bool) {
	for i := range m {
		if m[i].prefix.Contains(ip) {
			return m[i].principal, true
		}
	}
	return auth.Principal{}, false
}

// anonymousPrincipals holds the settings of one listener that determine the principal of a client that does not authenticate.
type anonymousPrincipals struct {
	principal   auth.Principal    // barnabas.anonymous.principal
	addresses   addressPrincipals // barnabas.address.principals; these take precedence
	tlsOptional bool              // barnabas.tls.optional.enable
}

func readAnonymousPrincipals(c *config.Config, l config.Listener) (a anonymousPrincipals, err error) {
	name, _ := c.ListenerValue(l.Name, "", "barnabas.anonymous.principal")
	if a.principal, err = readPrincipal(name); err != nil {
		return a, fmt.Errorf("barnabas.anonymous.principal: %w", err)
	}
	addresses, _ := c.ListenerValue(l.Name, "", "barnabas.address.principals")
	if a.addresses, err = parseAddressPrincipals(addresses); err != nil {
		return a, fmt.Errorf("barnabas.address.principals: %w", err)
	}
	a.tlsOptional = l.Protocol.TLS() && c.ListenerSwitch(l.Name, "barnabas.tls.optional.enable")
	if a.tlsOptional && c.ListenerSwitch(l.Name, "barnabas.tls.post.quantum.required") {
		return a, errors.New("barnabas.tls.optional.enable would let clients in without the key exchange that barnabas.tls.post.quantum.required asks for")
	}
	if a.tlsOptional && c.RequiresCertificate(l) {
		return a, errors.New("barnabas.tls.optional.enable would let clients in without the certificate that ssl.client.auth=required asks for")
	}
	return a, nil
}

// principalChangeCheck returns the check for barnabas.su.enable, which lets a client change its principal by authenticating
// again on the same connection. The returned function yields an error if the change is not allowed.
func principalChangeCheck(superUsers string) (func(from, to *auth.Identity) error, error) {
	users, err := acl.ParseSuperUsers(superUsers)
	if err != nil {
		return nil, fmt.Errorf("super.users: %w", err)
	}
	return func(from, to *auth.Identity) error {
		switch {
		case from.Principal.WithoutGroups() == to.Principal.WithoutGroups():
			return nil
		case from.TokenAuthenticated() || to.TokenAuthenticated():
			return errors.New("re-authentication cannot change the principal to or from a delegation token")
		case slices.Contains(users, to.Principal.WithoutGroups()) && !slices.Contains(users, from.Principal.WithoutGroups()):
			return errors.New("only a super user may re-authenticate as a super user")
		}
		return nil
	}, nil
}
