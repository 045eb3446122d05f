package security

import (
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/bearer"
)

// knownModuleOptions are the options of Apache Kafka's and Java's login modules. Each is either applied, or concerns only the
// node's own login. They are accepted in every module, because JAAS lines are often copied between mechanisms.
const knownModuleOptions = `username password user_* tokenauth serviceName debug
	principal keyTab useKeyTab storeKey isInitiator doNotPrompt useTicketCache ticketCache renewTGT renewTicket refreshKrb5Config client
	useFirstPass tryFirstPass storePass clearPass credsType
	clientId clientSecret scope extension_* unsecuredLogin* ssl.*
	unsecuredValidatorPrincipalClaimName unsecuredValidatorScopeClaimName unsecuredValidatorAllowableClockSkewMs`

// requiredScopeOption restricts only unsigned tokens.
const requiredScopeOption = "unsecuredValidatorRequiredScope"

// checkModuleOption returns an error for an unknown option of a login module. It was written for some Java class, which may have
// restricted access by it.
func checkModuleOption(mechanism, name string) error {
	matches := func(known string) bool {
		prefix, isPrefix := strings.CutSuffix(known, "*")
		return strings.EqualFold(name, known) || (isPrefix && strings.HasPrefix(name, prefix))
	}
	isOfStrimzi := strings.HasPrefix(name, bearer.StrimziPrefix)
	switch {
	case slices.ContainsFunc(strings.Fields(knownModuleOptions), matches):
		return nil
	case mechanism == auth.MechanismOAuthBearer && (isOfStrimzi || name == requiredScopeOption):
		return nil // newBearer checks them
	case mechanism == auth.MechanismPlain && isOfStrimzi:
		return fmt.Errorf("the option %.100s asks for OAuth over PLAIN, which is not supported: use OAUTHBEARER", name)
	}
	return fmt.Errorf("the option %.100s in the login module of %s is not supported, and could restrict access: remove it to start without it", name, mechanism)
}
