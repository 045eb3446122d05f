package ops

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/base/properties"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Login is what an application needs to connect with SCRAM.
type Login struct {
	Address   string // "" if unknown
	Protocol  string // SASL_SSL or SASL_PLAINTEXT
	Mechanism string
	User      string
	Password  string // "" leaves a placeholder
}

// ClientSettings is a [Login] in the form of one kind of client.
type ClientSettings struct {
	Client string `json:"client"`
	Text   string `json:"text"`
}

// Settings returns texts that can be pasted.
func (l Login) Settings() []ClientSettings {
	address, security, password := cmp.Or(l.Address, "HOST:PORT"), cmp.Or(l.Protocol, "SASL_SSL"), cmp.Or(l.Password, "PASSWORD")
	jaas := properties.Escape(fmt.Sprintf("org.apache.kafka.common.security.scram.ScramLoginModule required username=%q password=%q;", l.User, password))
	common := []string{"bootstrap.servers=" + address, "security.protocol=" + security, "sasl.mechanism=" + l.Mechanism}
	java := append(slices.Clone(common), "sasl.jaas.config="+jaas)
	librdkafka := append(slices.Clone(common), "sasl.username="+strings.NewReplacer("\n", `\n`, "\r", `\r`).Replace(l.User), "sasl.password="+password)
	golang := []string{
		"kgo.SeedBrokers(" + strings.ReplaceAll(strconv.Quote(address), ",", `", "`) + "),",
		fmt.Sprintf("kgo.SASL(scram.Auth{User: %q, Pass: %q}.AsSha%sMechanism()),", l.User, password, strings.TrimPrefix(l.Mechanism, "SCRAM-SHA-")),
	}
	if security == "SASL_SSL" {
		java = append(java, "ssl.truststore.type=PEM", "ssl.truststore.location=ca.pem")
		librdkafka = append(librdkafka, "ssl.ca.location=ca.pem")
		golang = append(golang, "kgo.DialTLS(), // on Linux, SSL_CERT_FILE=ca.pem names the authority")
	}
	spring := []string{"spring.kafka.bootstrap-servers=" + address}
	for _, line := range java[1:] {
		spring = append(spring, "spring.kafka.properties."+line)
	}
	return []ClientSettings{{"Java", strings.Join(java, "\n")}, {"Spring Boot", strings.Join(spring, "\n")},
		{"librdkafka", strings.Join(librdkafka, "\n")}, {"Go (franz-go)", strings.Join(golang, "\n")}}
}

// Hints says what a person has to add to the settings.
func (l Login) Hints() (hints []string) {
	if l.Address == "" {
		hints = append(hints, "No listener with SASL was found: replace HOST:PORT with its address.")
	}
	if l.Password == "" {
		hints = append(hints, "Replace PASSWORD.")
	}
	if l.Protocol != "SASL_PLAINTEXT" {
		hints = append(hints, "ca.pem is the certificate of the brokers' authority.")
	}
	return hints
}

// FindSASLListener returns the address and the security protocol of a broker's listener for logins, or empty strings. It needs
// DescribeConfigs on the cluster.
func FindSASLListener(ctx context.Context, client Client) (address, security string) {
	m, err := ListBrokers(ctx, client)
	if err != nil || len(m.Brokers) == 0 {
		return "", ""
	}
	b := m.Brokers[0]
	settings, _ := ReadSettings(ctx, client, kmsg.ConfigResourceTypeBroker, fmt.Sprint(b.NodeID)) // after an error there is no listener
	for key, value := range settings {
		settings[key] = strings.ReplaceAll(value, " ", "")
	}
	return chooseSASLListener(settings, b.Host)
}

// chooseSASLListener takes the listener between brokers only if there is no other.
func chooseSASLListener(settings map[string]string, defaultHost string) (address, security string) {
	protocols := map[string]string{}
	for pair := range strings.SplitSeq(settings["listener.security.protocol.map"], ",") {
		name, value, _ := strings.Cut(pair, ":")
		protocols[name] = value
	}
	for listener := range strings.SplitSeq(cmp.Or(settings["advertised.listeners"], settings["listeners"]), ",") {
		name, hostPort, _ := strings.Cut(listener, "://")
		host, port, _ := net.SplitHostPort(hostPort)
		if !strings.HasPrefix(protocols[name], "SASL_") || slices.Contains(strings.Split(settings["controller.listener.names"], ","), name) {
			continue
		}
		address, security = net.JoinHostPort(cmp.Or(host, defaultHost), port), protocols[name]
		if name != settings["inter.broker.listener.name"] {
			break
		}
	}
	return address, security
}
