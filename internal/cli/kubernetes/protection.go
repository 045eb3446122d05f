package kubernetes

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/config/protection"
)

// These expressions match the variables on which a protection.State depends. The job gets only these, because others may hold
// secrets. templates/resize.yaml has the same expressions.
const (
	protectionVariables = `^KAFKA_(LISTENERS|LISTENER_SECURITY_PROTOCOL_MAP|INTER_BROKER_LISTENER_NAME|AUTHORIZER_CLASS_NAME|SUPER_USERS|` +
		`ALLOW_EVERYONE_IF_NO_ACL_FOUND|BARNABAS_(ACL_DRY_RUN|SECURITY_REDUCTION|CONSOLE_LISTENER|HTTP_LISTENERS)|` +
		`.*(SSL_CLIENT_AUTH|ANONYMOUS_ENABLE|ANONYMOUS_PRINCIPAL|ADDRESS_PRINCIPALS))$`
	// groupVariables give logins their groups.
	groupVariables = `^KAFKA_(BARNABAS_(ACL_PRINCIPAL_GROUPS|HTTP_LOGIN_LISTENER)|SASL_MECHANISM_INTER_BROKER_PROTOCOL|` +
		`.*(SASL_ENABLED_MECHANISMS|BARNABAS_(LDAP_(URLS|LOOKUP_ENABLE|GROUP_FILTER|KERBEROS_REALMS)|OAUTHBEARER_GROUPS_CLAIMS|` +
		`SSL_GROUPS_ATTRIBUTES|KERBEROS_PAC_ENABLE|SASL_CERTIFICATE_ENABLE)))$`
)

// checkProtection rejects a change after which the brokers would not start, because they have less protection. If the variables do
// not show that, the first broker that restarts decides.
func (c Change) checkProtection(set *statefulSet, run Runner) error {
	err := c.findReduction(set, run)
	if err == nil {
		return nil
	}
	err = fmt.Errorf("%w: your values were probably not passed: %s. With the values of this change, %w in the section config", ErrRejected, passValues, err)
	if set.isRolling() && set.variables().isSecure() != c.Variables.isSecure() {
		return fmt.Errorf("%w. Even then, %s", err, securityIsFixed)
	}
	return err
}

// findReduction returns the error with which a broker would reject its start.
func (c Change) findReduction(set *statefulSet, run Runner) error {
	present, next := set.variables().load(true), c.Variables.load(true)
	if present == nil || next == nil || set.variables().hidesGroups() || c.Variables.hidesGroups() {
		present, next = set.variables().load(false), c.Variables.load(false)
	}
	if present == nil || next == nil {
		return nil
	}
	check := func(stored protection.Stored) error {
		_, err := protection.Check(protection.Of(present, stored), next, stored, "now")
		return err
	}
	// The cluster is asked only if its ACLs decide. Without its values, the job could not even log in.
	if err := check(protection.Stored{}); err != nil {
		return err
	}
	withAnyDeny := check(protection.Stored{HasUnknownACLs: true})
	if withAnyDeny == nil || set.Status.ReadyReplicas == 0 { // no broker could respond, and the change may repair them
		return nil
	}
	stored, err := readStored(run)
	if err != nil {
		return fmt.Errorf("the job cannot read the ACLs (%v), and %w", err, withAnyDeny)
	}
	return check(stored)
}

// readStored asks the cluster for its ACLs and its dynamic list of groups.
func readStored(run Runner) (stored protection.Stored, err error) {
	var acls []struct{ Principal, Permission string }
	if err := run.decode(&acls, "acl", "list"); err != nil {
		return stored, err
	}
	var settings []struct{ Name, Value string }
	if err := run.decode(&settings, "config", "describe", "cluster"); err != nil {
		return stored, err
	}
	permissions := map[string]acl.Permission{"Allow": acl.Allow, "Deny": acl.Deny}
	stored.SetACLs(func(yield func(string, acl.Permission) bool) {
		for _, a := range acls {
			if !yield(a.Principal, permissions[a.Permission]) {
				return
			}
		}
	})
	for _, s := range settings {
		if s.Name == config.PrincipalGroupsKey {
			stored.List = &s.Value
		}
	}
	return stored, nil
}

// decode runs a command with -o json, and decodes its output.
func (run Runner) decode(result any, args ...string) error {
	var out bytes.Buffer
	if err := run(&out, append(args, "-o", "json")...); err != nil {
		return err
	}
	if err := json.Unmarshal(out.Bytes(), result); err != nil {
		return fmt.Errorf("read the output of %q: %w", args, err)
	}
	return nil
}

// load returns the configuration of the variables that matter for the protection, or nil if they do not show it.
func (v Variables) load(withGroups bool) *config.Config {
	isOfProtection, isOfGroups := regexp.MustCompile(protectionVariables).MatchString, regexp.MustCompile(groupVariables).MatchString
	var environ []string
	for name, value := range v {
		if isOfProtection(name) || (withGroups && isOfGroups(name)) {
			environ = append(environ, name+"="+strings.ReplaceAll(value, "//0.0.0.0:", "//:"))
		}
	}
	// A login by certificate beside SASL is valid only with a trust store. No file is read.
	settings := append(config.VariableSettings(environ), "ssl.truststore.location=unknown")
	c, err := config.Load(config.Options{Overrides: settings, SecureListeners: true})
	if err != nil || v["KAFKA_LISTENERS"] == "" {
		return nil
	}
	return c
}

// hidesGroups reports whether a Secret has one of the groupVariables. Its value would look like a loss.
func (v Variables) hidesGroups() bool {
	isOfGroups := regexp.MustCompile(groupVariables).MatchString
	for name, value := range v {
		if isOfGroups(name) && strings.Contains(value, "${") {
			return true
		}
	}
	return false
}
