package auth

import (
	"fmt"
	"unicode/utf8"
)

// A tool asks a broker for the minimum length of passwords with a DescribeUserScramCredentials request that names only the
// user PasswordRuleUser. The response then has the tagged field protocol.TagPasswordRule. DescribeConfigs
// would not do, because a principal that may set passwords can lack the permission for it.
const PasswordRuleUser = "barnabas.password.min.length"

// CheckPasswordLength returns an error if a user's new password has fewer than minLength characters.
func CheckPasswordLength(user, password string, minLength int) error {
	if utf8.RuneCountInString(password) < minLength {
		return fmt.Errorf("the password of user %s is too short: the cluster requires %d characters (barnabas.password.min.length)", user, minLength)
	}
	return nil
}
