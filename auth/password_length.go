package auth

import (
	"fmt"
	"unicode/utf8"
)

// PasswordRuleUser is a special user name with which a tool asks a broker for the minimum length of passwords. The tool sends a
// DescribeUserScramCredentials request that names only this user, and the response has the tagged field protocol.TagPasswordRule.
// The tool cannot use DescribeConfigs, because a principal that may set passwords need not have the permission to read settings.
const PasswordRuleUser = "barnabas.password.min.length"

// CheckPasswordLength returns an error if a user's new password has fewer than minLength characters.
func CheckPasswordLength(user, password string, minLength int) error {
	if utf8.RuneCountInString(password) < minLength {
		return fmt.Errorf("the password of user %s is too short: the cluster requires %d characters (barnabas.password.min.length)", user, minLength)
	}
	return nil
}
