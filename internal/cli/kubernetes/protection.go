package kubernetes

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/config/protection"
)

// protectionVariables matches the variables on which a protection.State depends. The job gets only these, because others may hold
// secrets. templates/resize.yaml has the same expression.
const protectionVariables = `^KAFKA_(LISTENERS|LISTENER_SECURITY_PROTOCOL_MAP|INTER_BROKER_LISTENER_NAME|AUTHORIZER_CLASS_NAME|SUPER_USERS|` +
	`ALLOW_EVERYONE_IF_NO_ACL_FOUND|BARNABAS_(ACL_DRY_RUN|SECURITY_REDUCTION|CONSOLE_LISTENER|HTTP_LISTENERS)|` +
	`.*(SSL_CLIENT_AUTH|ANONYMOUS_ENABLE|ANONYMOUS_PRINCIPAL|ADDRESS_PRINCIPALS))$`

// checkProtection rejects a change after which the brokers would not start, because they have less protection. If the variables do
// not show that, the first broker that restarts decides.
func (c Change) checkProtection(set *statefulSet) error {
	before, isKnownBefore := set.variables().protection()
	next, isKnownNext := c.Variables.protection()
	if !isKnownBefore || !isKnownNext {
		return nil
	}
	if _, err := protection.Check(before, next, "now"); err != nil {
		return fmt.Errorf("%w: %w in the section config. helm upgrade drops the earlier values unless it gets them again, or --reuse-values", ErrRejected, err)
	}
	return nil
}

func (v Variables) protection() (s protection.State, isKnown bool) {
	matches := regexp.MustCompile(protectionVariables).MatchString
	toKey := strings.NewReplacer("___", "-", "__", "_", "_", ".")
	var settings []string
	for name, value := range v {
		if matches(name) {
			settings = append(settings, strings.ToLower(toKey.Replace(strings.TrimPrefix(name, "KAFKA_")))+"="+strings.ReplaceAll(value, "//0.0.0.0:", "//:"))
		}
	}
	c, err := config.Load(config.Options{Overrides: settings, SecureListeners: true})
	if err != nil || v["KAFKA_LISTENERS"] == "" {
		return s, false
	}
	return protection.Of(c, protection.Stored{}), true
}
