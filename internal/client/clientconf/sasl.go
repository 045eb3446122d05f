package clientconf

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/kerberos"
	"github.com/barnabas-broker/barnabas/auth/scramclient"
	"github.com/barnabas-broker/barnabas/internal/base/textfile"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

// Login modules, by Java's names.
const (
	plainModule    = "org.apache.kafka.common.security.plain.PlainLoginModule"
	scramModule    = "org.apache.kafka.common.security.scram.ScramLoginModule"
	bearerModule   = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule"
	kerberosModule = "com.sun.security.auth.module.Krb5LoginModule"
)

// login is one JAAS entry as its mechanism reads it.
type login struct{ config.JAASEntry }

func (l login) optionValue(name string) string {
	v, _ := l.Option(name)
	return v
}

func (l login) isOptionTrue(name string) bool { return strings.EqualFold(l.optionValue(name), "true") }

func (r *reader) saslMechanism(c *Client) (sasl.Mechanism, error) {
	name := cmp.Or(r.values["sasl.mechanism"], auth.MechanismGSSAPI) // Kafka's default
	switch name {
	case auth.MechanismPlain:
		l, err := r.passwordLogin(plainModule)
		if err != nil {
			return nil, err
		}
		c.User, c.Password = l.User, l.Password
		return plain.Auth{User: l.User, Pass: l.Password}.AsMechanism(), nil
	case auth.MechanismScramSHA256, auth.MechanismScramSHA512:
		l, err := r.passwordLogin(scramModule)
		if err != nil {
			return nil, err
		}
		if !l.Token {
			c.User, c.Password = l.User, l.Password
		}
		return scramclient.New(name, l), nil
	case auth.MechanismGSSAPI:
		return r.kerberosMechanism()
	case auth.MechanismOAuthBearer:
		return r.bearerMechanism()
	}
	return nil, fmt.Errorf("sasl.mechanism=%s is none of PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, GSSAPI, OAUTHBEARER", name)
}

// findLoginModule finds the client's login module: in sasl.jaas.config, else in section KafkaClient of
// the file that -Djava.security.auth.login.config in KAFKA_OPTS names.
func (r *reader) findLoginModule(module string) (login, error) {
	var entries []config.JAASEntry
	if text := r.values["sasl.jaas.config"]; text != "" {
		e, err := config.ParseJAASConfig(text)
		if err != nil {
			return login{}, fmt.Errorf("sasl.jaas.config: %w", err)
		}
		entries = append(entries, e)
	} else if path := r.jvmProperties("java.security.auth.login.config"); path != "" {
		data, err := textfile.Read(path, textfile.MaxBytes, textfile.AsIs)
		if err != nil {
			return login{}, err
		}
		file, err := config.ParseJAASFile(data, func(name string) (string, bool) { v := r.jvmProperties(name); return v, v != "" })
		if err != nil {
			return login{}, fmt.Errorf("%s: %w", path, err)
		}
		entries = file["KafkaClient"]
	}
	if len(entries) == 0 {
		return login{}, errNoJAAS
	}
	for _, e := range entries {
		if e.Module == module {
			return login{e}, nil
		}
	}
	return login{}, fmt.Errorf("sasl.jaas.config names %s, and sasl.mechanism needs %s", entries[0].Module, module)
}

func (r *reader) jvmProperties(name string) string {
	return config.ParseJVMOptions(r.getenv("KAFKA_OPTS"))[name]
}

// hasPasswordKeys reports whether the properties have a login in librdkafka's syntax, or a part of one.
func (r *reader) hasPasswordKeys() bool {
	return r.values["sasl.username"] != "" || r.values["sasl.password"] != ""
}

// passwordLogin returns the user and the password for PLAIN or SCRAM. If one file serves both Java's client and librdkafka,
// sasl.jaas.config counts, as it does for Kafka's tools.
func (r *reader) passwordLogin(module string) (scramclient.Login, error) {
	if r.hasPasswordKeys() && r.values["sasl.jaas.config"] == "" {
		r.hasUsedPasswordKeys = true
		l := scramclient.Login{User: r.values["sasl.username"], Password: r.values["sasl.password"]}
		if l.User == "" || l.Password == "" {
			return l, errors.New("a login needs both sasl.username and sasl.password")
		}
		return l, nil
	}
	entry, err := r.findLoginModule(module)
	if err != nil {
		return scramclient.Login{}, err
	}
	l := scramclient.Login{User: entry.optionValue("username"), Password: entry.optionValue("password"), Token: entry.isOptionTrue("tokenauth")}
	if l.User == "" || l.Password == "" {
		return l, errors.New("sasl.jaas.config needs username and password")
	}
	return l, nil
}

// kerberosMechanism returns the GSSAPI mechanism.
func (r *reader) kerberosMechanism() (sasl.Mechanism, error) {
	l, err := r.findLoginModule(kerberosModule)
	if err != nil {
		return nil, err
	}
	service := cmp.Or(r.values["sasl.kerberos.service.name"], l.optionValue("serviceName"))
	if service == "" {
		return nil, errors.New("sasl.kerberos.service.name is not set; it is the first part of the broker's principal, most often kafka")
	}
	conf := cmp.Or(r.jvmProperties("java.security.krb5.conf"), r.getenv("KRB5_CONFIG"), "/etc/krb5.conf")
	o := kerberos.ClientOptions{Krb5Conf: conf, ServiceName: service, TicketCache: cmp.Or(l.optionValue("ticketCache"), r.getenv("KRB5CCNAME"))}
	switch {
	case l.isOptionTrue("useKeyTab"):
		o.Keytab, o.Principal = strings.TrimPrefix(l.optionValue("keyTab"), "file:"), l.optionValue("principal")
		if o.Keytab == "" || o.Principal == "" {
			return nil, errors.New("the Krb5LoginModule with useKeyTab=true needs keyTab and principal")
		}
	case r.noTicketCache:
		return nil, errors.New("the Krb5LoginModule needs a keytab here: set useKeyTab=true")
	case l.isOptionTrue("useTicketCache"):
	default:
		return nil, errors.New("the Krb5LoginModule needs useKeyTab=true or useTicketCache=true: no password can be asked for here")
	}
	return kerberos.NewClient(o)
}
