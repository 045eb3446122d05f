package ldap

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"time"

	goldap "github.com/go-ldap/ldap/v3"

	"github.com/barnabas-broker/barnabas/internal/base/mempool"
)

// Options are the settings barnabas.ldap.* of a listener. They can be compared.
type Options struct {
	URLs           string // separated by commas
	Truststore     string // a file in PEM; "" means the system's authorities
	BindDN         string // of the service account
	PasswordFile   string // of the service account; it is read for each new connection
	BaseDN         string
	UserFilter     string // {0} is the name that the client has sent
	NameAttribute  string
	GroupFilter    string // {0} is the DN of a member, and {1} the account's name; "" means tokenGroups of Active Directory
	MaxAge         time.Duration
	MaxFailedBinds int
	IsStrict       bool // security.profile=strict

	Memory *mempool.Budget // of the node; may be nil
}

// server is one entry of [Options.URLs].
type server struct {
	url, host, address string
	usesStartTLS       bool
}

// parseServers checks the options, and returns their servers.
func (o *Options) parseServers() ([]server, error) {
	if o.BindDN == "" || o.PasswordFile == "" || o.NameAttribute == "" {
		return nil, errors.New("barnabas.ldap.urls needs barnabas.ldap.bind.dn, barnabas.ldap.bind.password.file and barnabas.ldap.name.attribute")
	}
	if base, err := goldap.ParseDN(o.BaseDN); err != nil || len(base.RDNs) == 0 {
		return nil, fmt.Errorf("barnabas.ldap.base.dn: %q is not a distinguished name such as dc=example,dc=com", o.BaseDN)
	}
	if err := checkFilter(o.UserFilter); err != nil {
		return nil, fmt.Errorf("barnabas.ldap.user.filter: %w", err)
	}
	if err := checkFilter(o.GroupFilter); err != nil && o.GroupFilter != "" {
		return nil, fmt.Errorf("barnabas.ldap.group.filter: %w", err)
	}
	var servers []server
	for text := range strings.SplitSeq(o.URLs, ",") {
		text = strings.TrimSuffix(strings.TrimSpace(text), "/")
		u, err := url.Parse(text)
		if err != nil || u.Hostname() == "" || (text != "ldap://"+u.Host && text != "ldaps://"+u.Host) {
			return nil, fmt.Errorf("barnabas.ldap.urls: entry %d is neither ldaps://HOST[:PORT] nor ldap://HOST[:PORT]", len(servers)+1)
		}
		port := cmp.Or(u.Port(), map[string]string{"ldap": "389", "ldaps": "636"}[u.Scheme])
		servers = append(servers, server{url: text, host: u.Hostname(), address: net.JoinHostPort(u.Hostname(), port), usesStartTLS: u.Scheme == "ldap"})
	}
	return servers, nil
}

func checkFilter(filter string) error {
	filled := fillFilter(filter, "a", "a")
	if filled == filter {
		return errors.New("the filter has no {0}")
	}
	_, err := goldap.CompileFilter(filled)
	return err
}

// fillFilter replaces {0} and {1} by escaped values.
func fillFilter(filter, first, second string) string {
	return strings.NewReplacer("{0}", goldap.EscapeFilter(first), "{1}", goldap.EscapeFilter(second)).Replace(filter)
}

// withAnyValue returns a filter for the entries that the given one matches with some value.
func withAnyValue(filter string) string {
	return strings.NewReplacer("{0}", "*", "{1}", "*").Replace(filter)
}
