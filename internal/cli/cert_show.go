package cli

import (
	"crypto/x509"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/base/textfile"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
)

// readCertificates reads a store of any format.
func readCertificates(path, password string) ([]certificateRow, error) {
	data, err := textfile.Read(path, textfile.MaxBytes, textfile.AsIs)
	if err != nil {
		return nil, err
	}
	s, err := tlsconf.ParseKeyStore(data, tlsconf.Passwords{Store: auth.NewSecret(password), Key: auth.NewSecret(password)})
	if err != nil {
		return nil, err
	}
	list := []certificateRow{}
	add := func(alias string, key bool, c *x509.Certificate) error {
		subject, err := tlsconf.FormatDN(c.RawSubject)
		if err != nil {
			return err
		}
		issuer, err := tlsconf.FormatDN(c.RawIssuer)
		if err != nil {
			return err
		}
		list = append(list, certificateRow{Alias: alias, Key: key, Subject: subject, Issuer: issuer,
			Hosts: certificateHosts(c), Expires: c.NotAfter.UTC().Format(time.RFC3339)})
		return nil
	}
	for _, k := range s.Keys {
		for i, c := range k.Chain {
			if err := add(k.Alias, i == 0, c); err != nil {
				return nil, err
			}
		}
	}
	for _, c := range s.Trusted {
		if err := add(c.Alias, false, c.Certificate); err != nil {
			return nil, err
		}
	}
	return list, nil
}

func (e *env) showCertificates(list []certificateRow) error {
	t := newTable("ALIAS", "KEY", "SUBJECT", "ISSUER", "HOSTS", "EXPIRES")
	for _, c := range list {
		t.addRow(c.Alias, session.TextOrDash(textIf(c.Key, "yes")), c.Subject, c.Issuer, session.TextOrDash(strings.Join(c.Hosts, ",")), c.Expires)
	}
	return e.show(list, t.writeTo)
}
