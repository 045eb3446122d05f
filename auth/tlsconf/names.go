package tlsconf

import (
	"crypto/tls"
	"fmt"
	"slices"
	"strings"
)

type protocolVersion struct {
	name    string
	version uint16
}

// protocols are the names of ssl.enabled.protocols, from old to new.
var protocols = []protocolVersion{
	{"TLSv1", tls.VersionTLS10}, {"TLSv1.1", tls.VersionTLS11}, {"TLSv1.2", tls.VersionTLS12}, {"TLSv1.3", tls.VersionTLS13},
}

// tlsVersionRange turns ssl.enabled.protocols, with ssl.protocol as the upper limit, into Go's range of versions. A range cannot
// have gaps, so enabled versions that are older than a gap are left out with a warning. If none is left, it returns an
// error.
func tlsVersionRange(enabled []string, protocol string) (lowest, highest uint16, warnings []string, err error) {
	if len(enabled) == 0 {
		enabled = []string{"TLSv1.2", "TLSv1.3"}
	}
	on := make(map[string]bool)
	var unknown []string
	for _, name := range enabled {
		on[name] = true
		if !slices.ContainsFunc(protocols, func(p protocolVersion) bool { return p.name == name }) {
			unknown = append(unknown, name)
		}
	}
	if len(unknown) == len(enabled) {
		return 0, 0, nil, fmt.Errorf("ssl.enabled.protocols: %s: not supported; use TLSv1.2 or TLSv1.3 (TLSv1 and TLSv1.1 can also be enabled)",
			strings.Join(unknown, ", "))
	}
	if len(unknown) > 0 {
		warnings = append(warnings, fmt.Sprintf("ssl.enabled.protocols: %s: not supported, and left out", strings.Join(unknown, ", ")))
	}
	last := len(protocols) - 1
	if protocol != "" && protocol != "TLS" && protocol != "SSL" {
		if last = slices.IndexFunc(protocols, func(p protocolVersion) bool { return p.name == protocol }); last < 0 {
			return 0, 0, nil, fmt.Errorf("ssl.protocol: %q is not known", protocol)
		}
	}
	gap := false
	for _, p := range slices.Backward(protocols[:last+1]) {
		switch {
		case !on[p.name]:
			gap = highest != 0
		case gap:
			warnings = append(warnings, fmt.Sprintf("ssl.enabled.protocols: %s is left out, because a newer version between it and the others is not enabled", p.name))
		default:
			lowest = p.version
			highest = max(highest, p.version)
		}
	}
	if highest == 0 {
		return 0, 0, nil, fmt.Errorf("ssl.protocol=%s excludes every version in ssl.enabled.protocols", protocol)
	}
	return lowest, highest, warnings, nil
}

// isBrokenSuite reports whether a cipher suite is never offered, although Go lists it among the insecure
// ones that can be enabled. Java disables these suites too.
func isBrokenSuite(s *tls.CipherSuite) bool {
	return strings.Contains(s.Name, "_RC4_") || strings.Contains(s.Name, "_3DES_")
}

// renegotiationInfo is not a cipher suite, but Java lists it among them. Go always supports it.
const renegotiationInfo = "TLS_EMPTY_RENEGOTIATION_INFO_SCSV"

// cipherSuiteIDs turns ssl.cipher.suites into Go's suite ids for TLS 1.2 and below; Go always offers all TLS 1.3 suites. If the
// list has only TLS 1.3 suites, or none of them, the range of versions is narrowed to match. Suites that Go does not support
// are left out with a warning, as long as at least one suite remains.
func cipherSuiteIDs(names []string, lowest, highest uint16) (ids []uint16, newLowest, newHighest uint16, warnings []string, err error) {
	if len(names) == 0 {
		return nil, lowest, highest, nil, nil
	}
	old, modern := 0, 0
	var missing []string
	for _, name := range names {
		s, insecure := findSuite(name)
		if s == nil {
			if name != renegotiationInfo {
				missing = append(missing, name)
			}
			continue
		}
		if insecure {
			warnings = append(warnings, fmt.Sprintf("cipher suite %s is weak", s.Name))
		}
		if slices.Contains(s.SupportedVersions, tls.VersionTLS12) {
			old++
			ids = append(ids, s.ID)
		} else {
			modern++
		}
	}
	if old+modern == 0 {
		return nil, 0, 0, nil, fmt.Errorf("ssl.cipher.suites: %s: not supported; the supported suites are %s",
			strings.Join(missing, ", "), strings.Join(suiteNames(), ", "))
	}
	if len(missing) > 0 {
		warnings = append(warnings, fmt.Sprintf("ssl.cipher.suites: %s: not supported, and left out", strings.Join(missing, ", ")))
	}
	switch {
	case modern == 0:
		highest = min(highest, tls.VersionTLS12)
	case old == 0:
		lowest = max(lowest, tls.VersionTLS13)
	case modern < len(tls13Suites()):
		warnings = append(warnings, "all TLS 1.3 cipher suites are enabled: they cannot be selected individually")
	}
	if lowest > highest {
		return nil, 0, 0, nil, fmt.Errorf("ssl.cipher.suites has no suite for the protocols that are enabled")
	}
	return ids, lowest, highest, warnings, nil
}

func findSuite(name string) (s *tls.CipherSuite, insecure bool) {
	if rest, ok := strings.CutPrefix(name, "SSL_"); ok {
		name = "TLS_" + rest // as old JDKs spell them
	}
	for _, s := range tls.CipherSuites() {
		if s.Name == name {
			return s, false
		}
	}
	for _, s := range tls.InsecureCipherSuites() {
		if s.Name == name && !isBrokenSuite(s) {
			return s, true
		}
	}
	return nil, false
}

func tls13Suites() []*tls.CipherSuite {
	return slices.DeleteFunc(tls.CipherSuites(), func(s *tls.CipherSuite) bool {
		return slices.Contains(s.SupportedVersions, tls.VersionTLS12)
	})
}

func suiteNames() []string {
	var out []string
	for _, s := range tls.CipherSuites() {
		out = append(out, s.Name)
	}
	return out
}
