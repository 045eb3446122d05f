package security

import (
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/bearer"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// knownModuleOptions are the options of Apache Kafka's, Confluent's and Java's login modules. Each is either applied, or
// restricts no client. They are accepted in every module, because JAAS lines are often copied between mechanisms.
const knownModuleOptions = `username password user_* tokenauth serviceName debug
	principal keyTab useKeyTab storeKey isInitiator doNotPrompt useTicketCache ticketCache renewTGT renewTicket refreshKrb5Config client
	useFirstPass tryFirstPass storePass clearPass credsType noAddress useSubjectCredsOnly
	metadataServerUrls publicKeyPath logicalCluster identityPoolId
	clientId clientSecret scope extension_* unsecuredLogin* ssl.*
	unsecuredValidatorPrincipalClaimName unsecuredValidatorScopeClaimName unsecuredValidatorAllowableClockSkewMs`

// requiredScopeOption restricts only unsigned tokens.
const requiredScopeOption = "unsecuredValidatorRequiredScope"

// restrictingWords occur in the names of options with which Java classes restrict access.
const restrictingWords = `allow deny denied permit restrict requir reject forbid block banned disabl enforc limit max only list includ exclud accept
	check valid verif expect match filter pattern regex policy rule acl access auth ldap pam_ trust expir revo
	users principals realms group member role tenant domain claim scope audience issuer host address cidr network`

var loginModules = map[string]string{auth.MechanismPlain: plainLoginModule, auth.MechanismScramSHA256: scramLoginModule,
	auth.MechanismScramSHA512: scramLoginModule, auth.MechanismGSSAPI: kerberosLoginModule, auth.MechanismOAuthBearer: bearerLoginModule}

// checkModuleOptions returns an error for an unknown option of a mechanism's login modules that could restrict access. It warns of
// other unknown options, which Apache Kafka ignores too.
func (m *Manager) checkModuleOptions(c *config.Config, listener, mechanism string, file config.JAASFile) error {
	entries, _ := c.JAASOf(listener, mechanism, file) // loginModuleOptions reports the error
	for _, e := range entries {
		for _, o := range e.Options {
			switch {
			case e.Module != loginModules[mechanism] || isKnownOption(mechanism, o.Name):
			case mechanism == auth.MechanismPlain && strings.HasPrefix(o.Name, bearer.StrimziPrefix):
				return fmt.Errorf("the option %.100s asks for OAuth over PLAIN, which is not supported: use OAUTHBEARER", o.Name)
			case couldRestrict(mechanism, o.Name):
				return fmt.Errorf("the option %.100s in the login module of %s is not supported, and could restrict access: remove it to start without it",
					o.Name, mechanism)
			default:
				m.logger.Warn("an option of a login module has no effect", "listener", listener, "mechanism", mechanism, "option", o.Name)
			}
		}
	}
	return nil
}

func isKnownOption(mechanism, name string) bool {
	if mechanism == auth.MechanismOAuthBearer && (strings.HasPrefix(name, bearer.StrimziPrefix) || name == requiredScopeOption) {
		return true // newBearer checks them
	}
	return slices.ContainsFunc(strings.Fields(knownModuleOptions), func(known string) bool {
		prefix, isPrefix := strings.CutSuffix(known, "*")
		return strings.EqualFold(name, known) || (isPrefix && strings.HasPrefix(name, prefix))
	})
}

// couldRestrict judges an unknown option by its name. With OAUTHBEARER each one counts, because it can be named after any claim.
func couldRestrict(mechanism, name string) bool {
	isInName := func(word string) bool { return strings.Contains(strings.ToLower(name), word) }
	return mechanism == auth.MechanismOAuthBearer || slices.ContainsFunc(strings.Fields(restrictingWords), isInName)
}
