package ops

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/base/properties"
)

// ClientKinds are the short names of the clients of [Login.Settings], in the same order.
var ClientKinds = []string{"java", "spring", "librdkafka", "go"}

// SettingsOf returns the settings for one of the [ClientKinds]. registry has the URLs of the schema registry, and may be empty.
func (l Login) SettingsOf(kind, registry string) ClientSettings {
	s := l.Settings()[slices.Index(ClientKinds, kind)]
	if registry == "" {
		return s
	}
	password, hasTLS := cmp.Or(l.Password, "PASSWORD"), strings.HasPrefix(registry, "https:")
	var lines []string
	switch kind {
	case "go":
		lines = []string{"// For sr.NewClient:", "// sr.URLs(" + strings.ReplaceAll(strconv.Quote(registry), ",", `", "`) + "),",
			fmt.Sprintf("// sr.BasicAuth(%q, %q),", l.User, password)}
	case "librdkafka": // librdkafka itself rejects these keys
		lines = []string{"# For the client of the schema registry:", "# url=" + registry, "# basic.auth.user.info=" + properties.Escape(l.User+":"+password)}
		if hasTLS {
			lines = append(lines, "# ssl.ca.location=ca.pem")
		}
	default:
		lines = []string{"schema.registry.url=" + registry, "basic.auth.credentials.source=USER_INFO",
			"basic.auth.user.info=" + properties.Escape(l.User+":"+password)}
		if hasTLS {
			lines = append(lines, "schema.registry.ssl.truststore.type=PEM", "schema.registry.ssl.truststore.location=ca.pem")
		}
		if kind == "spring" {
			lines = mapSlice(lines, func(line string) string { return "spring.kafka.properties." + line })
		}
	}
	s.Text += "\n" + strings.Join(lines, "\n")
	return s
}

// ChooseMechanism returns the strongest mechanism among a user's credentials that the brokers have enabled. If that is not known, it
// returns the strongest.
func ChooseMechanism(ctx context.Context, client Client, credentials []ScramCredential) string {
	mechanisms := mapSlice(credentials, func(c ScramCredential) string { return c.Mechanism })
	slices.Sort(mechanisms)
	enabled := ReadLogins(ctx, client).enabled
	for _, mechanism := range slices.Backward(mechanisms) {
		if enabled[mechanism] {
			return mechanism
		}
	}
	return slices.Max(mechanisms)
}
