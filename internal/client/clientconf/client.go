package clientconf

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/auth/bearer"
	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/properties"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
)

// Client is the settings with which a client connects.
type Client struct {
	BootstrapServers string // bootstrap.servers; may be empty
	ClientID         string // client.id; may be empty
	Partitioner      string // librdkafka's partitioner; may be empty
	Protocol         config.SecurityProtocol
	TLS              *tls.Config // nil without TLS
	HostRule         tlsconf.HostRule
	Mechanism        sasl.Mechanism // nil without SASL
	User, Password   string         // set for PLAIN and SCRAM only, to log in to HTTP servers such as the schema registry
	// Dial, if set, opens a connection that is already authenticated. TLS and Mechanism are then nil. See AsNode.
	Dial     func(ctx context.Context, network, address string) (net.Conn, error)
	Warnings []string

	network env.Network
}

// Options configure how the environment is read.
type Options struct {
	Getenv func(string) string // default: os.Getenv
	// NoTicketCache is for properties that come from a request. The default cache is the process's own, and a cache is read without limits.
	NoTicketCache bool
	// IsStrict is for a client inside a node with security.profile=strict.
	IsStrict bool
	// Network carries the connections to brokers; nil for the operating system's.
	Network env.Network
}

// knownKeys lists the client properties that this package reads. All other properties are ignored.
// request.timeout.ms is only validated, because the commands have timeouts of their own.
var knownKeys = []string{"bootstrap.servers", "client.id", "partitioner", "request.timeout.ms", "security.protocol", "sasl.mechanism",
	"sasl.jaas.config", "sasl.kerberos.service.name", "sasl.oauthbearer.token.endpoint.url", "sasl.oauthbearer.scope", "sasl.oauthbearer.header.urlencode",
	"sasl.oauthbearer.client.credentials.client.id", "sasl.oauthbearer.client.credentials.client.secret", "sasl.oauthbearer.jwt.retriever.class",
	"sasl.login.connect.timeout.ms", "sasl.login.read.timeout.ms", "sasl.login.retry.backoff.ms", "sasl.login.retry.backoff.max.ms",
	"sasl.login.refresh.window.factor", "sasl.login.refresh.window.jitter", "sasl.login.refresh.min.period.seconds", "sasl.login.refresh.buffer.seconds",
	"ssl.truststore.type", "ssl.truststore.location", "ssl.truststore.password", "ssl.truststore.certificates",
	"ssl.keystore.type", "ssl.keystore.location", "ssl.keystore.password", "ssl.keystore.key", "ssl.keystore.certificate.chain",
	"ssl.key.password", "ssl.endpoint.identification.algorithm", "ssl.enabled.protocols", "ssl.protocol", "ssl.cipher.suites",
	"sasl.username", "sasl.password", "ssl.ca.location"} // librdkafka's, which `user create` prints

// assertionKeys lists the further properties, which begin with [bearer.AssertionPrefix].
var assertionKeys = []string{"file", "private.key.file", "private.key.passphrase", "algorithm", "template.file",
	"claim.iss", "claim.sub", "claim.aud", "claim.exp.seconds", "claim.nbf.seconds", "claim.jti.include"}

// Known reports whether this package reads the key.
func Known(key string) bool {
	name, isOfAssertion := strings.CutPrefix(key, bearer.AssertionPrefix)
	return slices.Contains(knownKeys, key) || (isOfAssertion && slices.Contains(assertionKeys, name))
}

// reader holds the properties while they are being parsed.
type reader struct {
	values        map[string]string
	getenv        func(string) string
	noTicketCache bool
	hostRule      tlsconf.HostRule

	hasUsedPasswordKeys bool // the login is that of sasl.username and sasl.password
}

// Load builds a Client from the properties file at path, if any, and the properties in more, which take precedence.
func Load(path string, more []config.Property, o Options) (*Client, error) {
	var props []config.Property
	if path != "" {
		var err error
		if props, err = properties.Read(path); err != nil {
			return nil, err
		}
	}
	c, err := Parse(append(props, more...), o)
	if err != nil && path != "" {
		err = fmt.Errorf("%s: %w", path, err)
	}
	return c, err
}

// Parse builds a Client from properties. If a key appears twice, the last value wins.
func Parse(props []config.Property, o Options) (*Client, error) {
	if o.Getenv == nil {
		o.Getenv = os.Getenv
	}
	r := &reader{values: map[string]string{}, getenv: o.Getenv, noTicketCache: o.NoTicketCache, hostRule: tlsconf.HostRuleOf(o.IsStrict)}
	for _, p := range props {
		r.values[p.Name] = strings.TrimSpace(p.Value)
	}
	c := &Client{BootstrapServers: r.values["bootstrap.servers"], ClientID: r.values["client.id"], Partitioner: r.values["partitioner"],
		HostRule: r.hostRule, network: o.Network}
	if text := r.values["request.timeout.ms"]; text != "" {
		if ms, err := strconv.ParseInt(text, 10, 32); err != nil || ms < 0 {
			return nil, fmt.Errorf("request.timeout.ms=%s is not a number of milliseconds", text)
		}
	}
	if err := r.securityProtocol(c); err != nil {
		return nil, err
	}
	if c.Protocol.TLS() {
		if err := r.tlsConfig(c); err != nil {
			return nil, err
		}
	}
	if c.Protocol.SASL() {
		m, err := r.saslMechanism(c)
		if err != nil {
			return nil, err
		}
		c.Mechanism = m
	}
	if r.hasPasswordKeys() && !r.hasUsedPasswordKeys {
		c.Warnings = append(c.Warnings, "sasl.username and sasl.password have no effect: they need a security.protocol with SASL, "+
			"a sasl.mechanism of PLAIN or SCRAM, and no sasl.jaas.config")
	}
	return c, nil
}

func (r *reader) securityProtocol(c *Client) error {
	name := cmp.Or(r.values["security.protocol"], "PLAINTEXT")
	for _, p := range []config.SecurityProtocol{config.Plaintext, config.SSL, config.SaslPlaintext, config.SaslSSL} {
		if strings.EqualFold(p.String(), name) {
			c.Protocol = p
			if !p.SASL() && (r.values["sasl.jaas.config"] != "" || r.values["sasl.mechanism"] != "") {
				return fmt.Errorf("sasl.* is set, but security.protocol=%s has no SASL: use SASL_SSL or SASL_PLAINTEXT", p)
			}
			return nil
		}
	}
	return fmt.Errorf("security.protocol=%s is none of PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL", name)
}

func (r *reader) tlsConfig(c *Client) (err error) {
	verify := true
	if v, ok := r.values["ssl.endpoint.identification.algorithm"]; ok {
		switch strings.ToLower(v) {
		case "":
			verify = false
		case "https":
		default:
			return fmt.Errorf("ssl.endpoint.identification.algorithm=%s is neither https nor empty", v)
		}
	}
	r.takeCALocation()
	options := tlsconf.ReadOptions(func(key string) (string, bool) {
		value, ok := r.values[key]
		return value, ok
	})
	c.TLS, c.Warnings, err = tlsconf.ClientConfig(options, verify)
	return err
}

// takeCALocation makes the file of librdkafka's ssl.ca.location the trust store, unless the properties name one in Java's way.
// librdkafka also takes a directory, or the word probe, to find the system's authorities. Those are the default here.
func (r *reader) takeCALocation() {
	path := r.values["ssl.ca.location"]
	_, hasInline := r.values["ssl.truststore.certificates"]
	if path == "" || path == "probe" || hasInline || r.values["ssl.truststore.location"] != "" {
		return
	}
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		return
	}
	r.values["ssl.truststore.type"], r.values["ssl.truststore.location"] = "PEM", path
}

// Dialer returns the function that opens a connection to a broker within timeout.
func (c *Client) Dialer(timeout time.Duration) func(ctx context.Context, network, address string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		switch {
		case c.Dial != nil:
			return c.Dial(ctx, network, address)
		case c.TLS != nil:
			return c.HostRule.Dial(ctx, c.network, c.TLS, address)
		}
		return env.Dial(ctx, c.network, address)
	}
}

// Kgo returns the settings as options for a franz-go client.
func (c *Client) Kgo() []kgo.Opt {
	var opts []kgo.Opt
	if c.ClientID != "" {
		opts = append(opts, kgo.ClientID(c.ClientID))
	}
	if c.Dial != nil || c.TLS != nil || c.network != nil {
		opts = append(opts, kgo.Dialer(c.Dialer(10*time.Second))) // the library's default
	}
	if c.Mechanism != nil {
		opts = append(opts, kgo.SASL(c.Mechanism))
	}
	return opts
}

var errNoJAAS = errors.New("sasl.jaas.config is not set: it names the login module with user and password, " +
	`org.apache.kafka.common.security.scram.ScramLoginModule required username="…" password="…"; ` +
	"(sasl.username and sasl.password can replace it if sasl.mechanism is PLAIN or SCRAM)")
