package tlsconf

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/internal/javaregexp"
)

// Mapper derives user names from certificate subjects, according to ssl.principal.mapping.rules. It applies the first rule
// whose pattern matches the whole name.
type Mapper struct {
	rules []mappingRule
	// GroupAttributes lists attributes of a certificate's subject, such as OU. Each value of such an attribute becomes a group of
	// the principal.
	GroupAttributes []string
	// BySPIFFEID makes the rules apply to the certificate's SPIFFE ID in place of its subject. A certificate without one is
	// rejected.
	BySPIFFEID bool
}

// mappingRule is DEFAULT, which leaves the name as it is, or RULE:pattern/replacement/[LU].
type mappingRule struct {
	pattern      *javaregexp.Regexp // nil: DEFAULT
	replacement  javaregexp.Replacement
	template     string // the text of the replacement
	lower, upper bool
}

// mappingRuleText is Kafka's grammar for one rule. Commas separate the rules, but a rule can also contain commas, so the list is
// split with this expression.
const mappingRuleText = `(DEFAULT)|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?).*?|(.*?)`

var (
	mappingRuleSplitter = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`\s*(` + mappingRuleText + `)\s*(?:,\s*|$)`)
	})
	mappingRuleParser = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`\A(?:` + mappingRuleText + `)`)
	})
)

// ParseMapper parses the rules. An empty text means DEFAULT.
func ParseMapper(text string) (*Mapper, error) {
	if strings.TrimSpace(text) == "" {
		text = "DEFAULT"
	}
	out := &Mapper{}
	for _, split := range mappingRuleSplitter().FindAllStringSubmatch(strings.TrimSpace(text), -1) {
		rule := split[1]
		m := mappingRuleParser().FindStringSubmatchIndex(rule)
		if m == nil || m[1] != len(rule) {
			return nil, fmt.Errorf("rule %q of ssl.principal.mapping.rules is neither DEFAULT nor RULE:pattern/replacement/[LU]", rule)
		}
		switch {
		case m[2] >= 0:
			out.rules = append(out.rules, mappingRule{})
		case m[4] >= 0:
			r, err := parseMappingRule(rule[m[4]:m[5]], rule[m[6]:m[7]], rule[m[8]:m[9]])
			if err != nil {
				return nil, fmt.Errorf("rule %q of ssl.principal.mapping.rules: %w", rule, err)
			}
			out.rules = append(out.rules, r)
		}
	}
	return out, nil
}

func parseMappingRule(pattern, replacement, letters string) (mappingRule, error) {
	r := mappingRule{template: replacement, lower: letters == "L", upper: letters == "U"}
	var err error
	if r.pattern, err = javaregexp.Compile(pattern); err != nil {
		return mappingRule{}, err
	}
	if replacement, err = escapeUnknownGroupRefs(replacement, r.pattern.Groups()); err != nil {
		return mappingRule{}, err
	}
	r.replacement, err = r.pattern.Replacement(replacement)
	return r, err
}

var groupReference = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`\$(\d+)`)
})

// escapeUnknownGroupRefs puts a backslash before each $n for which there is no group n, so that it stays literal text. It copies
// Kafka's behavior, including two quirks. First, digits are dropped from the right of n until it names a group. Second, the
// position of each backslash ignores those inserted earlier, so the second one lands one byte too far to the left. If the
// pattern has no groups at all, nothing changes.
func escapeUnknownGroupRefs(replacement string, groups int) (string, error) {
	if groups == 0 {
		return replacement, nil
	}
	value := replacement
	for _, m := range groupReference().FindAllStringSubmatchIndex(replacement, -1) {
		digits := replacement[m[2]:m[3]]
		if digits[0] == '0' {
			continue
		}
		n, err := strconv.ParseInt(digits, 10, 32)
		if err != nil {
			return "", fmt.Errorf("$%s is too large", digits)
		}
		for n > int64(groups) && n >= 10 {
			n /= 10
		}
		if n > int64(groups) {
			value = value[:m[0]] + `\` + value[m[0]:]
		}
	}
	return value, nil
}

// ErrNoMapping means that no rule matches a name.
var ErrNoMapping = errors.New("no rule of ssl.principal.mapping.rules matches")

// Map returns the user's name for a distinguished name.
func (m *Mapper) Map(dn string) (string, error) {
	for _, r := range m.rules {
		if r.pattern == nil {
			return dn, nil
		}
		if err := r.pattern.Check(dn); err != nil {
			return "", fmt.Errorf("ssl.principal.mapping.rules: %w", err)
		}
		if !r.pattern.MatchesAll(dn) {
			continue
		}
		name := r.pattern.ReplaceAll(dn, r.replacement)
		if r.lower {
			name = javaregexp.ToLower(name)
		} else if r.upper {
			name = javaregexp.ToUpper(name)
		}
		return name, nil
	}
	return "", fmt.Errorf("%w %.400q", ErrNoMapping, dn)
}

// MayGive reports whether the rules could map some certificate to this user name. It assumes that each capture group of a rule's
// pattern can match any text, so it may return true for a name that no certificate gets.
func (m *Mapper) MayGive(user string) bool {
	return slices.ContainsFunc(m.rules, func(r mappingRule) bool {
		switch {
		case r.pattern == nil && m.BySPIFFEID:
			return strings.HasPrefix(user, "spiffe://")
		case r.pattern == nil:
			return strings.Contains(user, "=")
		}
		literals := regexp.MustCompile(`\$(\d+|\{\w+\})`).Split(r.template, -1)
		for i, text := range literals {
			literals[i] = regexp.QuoteMeta(strings.ReplaceAll(text, `\`, ""))
		}
		form := "^" + strings.Join(literals, ".*") + "$"
		if r.lower || r.upper {
			form = "(?i)" + form
		}
		matches, _ := regexp.MatchString(form, user) // all literals are quoted
		return matches
	})
}

// Principal returns the principal of a connection: the mapped subject or SPIFFE ID of the client's verified
// certificate, or auth.Anonymous if the client sent none.
func (m *Mapper) Principal(state tls.ConnectionState) (auth.Principal, error) {
	if len(state.PeerCertificates) == 0 {
		return auth.Anonymous, nil
	}
	if len(state.VerifiedChains) == 0 {
		return auth.Principal{}, errors.New("the client's certificate has not been verified")
	}
	identity, err := m.identityOf(state.PeerCertificates[0])
	if err != nil {
		return auth.Principal{}, err
	}
	name, err := m.Map(identity)
	if err != nil {
		return auth.Principal{}, err
	}
	var groups []string
	for _, a := range state.PeerCertificates[0].Subject.Names {
		if len(m.GroupAttributes) > 0 && slices.Contains(m.GroupAttributes, dnKeywords[a.Type.String()]) {
			group, _ := a.Value.(string) // WithGroups rejects the empty name
			groups = append(groups, group)
		}
	}
	return auth.User(name).WithGroups(groups)
}

// identityOf returns the text to which the rules apply.
func (m *Mapper) identityOf(c *x509.Certificate) (string, error) {
	if m.BySPIFFEID {
		return spiffeID(c)
	}
	return FormatDN(c.RawSubject)
}

// PeerCertificateID returns the issuer and the serial number of the certificate that the peer has sent in a completed handshake.
// It returns the zero value if the peer has sent no certificate.
func PeerCertificateID(state tls.ConnectionState) auth.CertificateID {
	if len(state.PeerCertificates) == 0 {
		return auth.CertificateID{}
	}
	leaf := state.PeerCertificates[0]
	issuer, err := FormatDN(leaf.RawIssuer)
	if err != nil {
		issuer = leaf.Issuer.String()
	}
	serial := fmt.Sprintf("%X", leaf.SerialNumber.Bytes()) // empty for 0
	cut := func(text string) string { return text[:min(len(text), auth.MaxCertificateIDBytes)] }
	return auth.CertificateID{Issuer: cut(issuer), Serial: cut(cmp.Or(serial, "00"))}
}
