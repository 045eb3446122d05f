package security

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/kerberos"
	"github.com/barnabas-broker/barnabas/internal/config"
)

const kerberosLoginModule = "com.sun.security.auth.module.Krb5LoginModule"

// newKerberos creates the GSSAPI mechanism. The service logs in to its KDC before the listener opens, so that a wrong keytab is
// noticed at startup, unless it only accepts tickets. Afterwards the keytab is read again whenever it changes.
func (m *Manager) newKerberos(c *config.Config, listener string, file config.JAASFile) (preparedMechanism, error) {
	options, err := loginModuleOptions(c, listener, auth.MechanismGSSAPI, kerberosLoginModule, file)
	if err != nil {
		return preparedMechanism{}, err
	}
	path := strings.TrimPrefix(options["keyTab"], "file:")
	if path == "" || options["principal"] == "" {
		return preparedMechanism{}, errors.New("the Krb5LoginModule of mechanism GSSAPI needs keyTab and principal")
	}
	keytab, err := kerberos.ReadKeytab(path)
	if err != nil {
		return preparedMechanism{}, fmt.Errorf("keyTab: %w", err)
	}
	conf := kerberosConfPath(c)
	named := func(err error) error {
		if err == nil {
			return nil
		}
		return fmt.Errorf("%w (the Kerberos configuration is read from %s; the environment variable KRB5_CONFIG, "+
			"or -Djava.security.krb5.conf=... in KAFKA_OPTS, names another file)", err, conf)
	}
	settings, err := kerberos.LoadConf(conf)
	if err != nil {
		return preparedMechanism{}, named(err)
	}
	principal, err := settings.Qualify(options["principal"])
	if err != nil {
		return preparedMechanism{}, named(err)
	}
	rules, err := readKerberosRules(c, listener, settings.DefaultRealm)
	if err != nil {
		return preparedMechanism{}, err
	}
	o := kerberos.Options{Principal: principal, Keytab: keytab, KeytabPath: path, Rules: rules, Replays: m.kerberosReplays,
		ClockSkew: settings.ClockSkew, PermittedTypes: settings.PermittedTypes, Conf: settings, UsesPAC: c.UsesPAC(listener)}
	lookup, err := m.newAccountLookup(c, listener)
	if err != nil {
		return preparedMechanism{}, err
	}
	if lookup != nil {
		o.LookUp = lookup.byTicket
	}
	mechanism, err := kerberos.New(o)
	if err != nil {
		return preparedMechanism{}, err
	}
	made := preparedMechanism{
		Mechanism: mechanism,
		run: func(ctx context.Context) {
			mechanism.WatchKeytab(ctx, filesWatchInterval, m.logger.With("listener", listener))
		},
	}
	// In Active Directory, a service name can log in only if it is also the account's UPN.
	if !strings.EqualFold(options["isInitiator"], "false") {
		made.check = func(context.Context) error { return named(mechanism.SelfTest(conf, keytab)) }
	}
	return made, nil
}

func kerberosConfPath(c *config.Config) string {
	return cmp.Or(c.JVMProperty("java.security.krb5.conf"), c.Environment("KRB5_CONFIG"), "/etc/krb5.conf")
}

func readKerberosRules(c *config.Config, listener, defaultRealm string) (*kerberos.Rules, error) {
	texts, _ := c.ListenerValue(listener, "", "sasl.kerberos.principal.to.local.rules")
	return kerberos.ParseRules(defaultRealm, config.SplitCSV(texts))
}
