// Package ldap checks passwords at an LDAP directory, and reads the groups of their accounts.
//
// A login has three steps: a service account finds the entry of the name, a bind as that entry checks the password, and the
// service account reads the groups. A login by a ticket or a certificate has no bind. A [Directory] keeps the result for
// [Options.MaxAge], but never the password. While the login is in use, the Directory repeats the searches in the background. A
// login ends when they show other groups, a new password or an account that cannot log in, or when none has succeeded for MaxAge.
//
// Any number of goroutines may use a Directory. The caller decides which names belong to local users, and does not pass those.
package ldap
