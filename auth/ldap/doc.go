// Package ldap checks passwords at an LDAP directory, and reads the groups of the directory's accounts.
//
// A login with a password has three steps:
//
//  1. The broker, logged in to the directory with its service account, searches for the entry of the user name.
//  2. It binds (logs in) as that entry with the client's password. The directory thereby checks the password.
//  3. It reads the entry's groups, again with the service account.
//
// If the client has already authenticated by a Kerberos ticket or a certificate, step 2 is left out.
//
// A [Directory] caches the result of a login for [Options.MaxAge], but never stores the password. An account can change while its
// connections stay open, so the Directory repeats the searches in the background while a login is in use. The login becomes
// invalid if a search shows different groups, a new password, or an account that may no longer log in. It also becomes invalid if
// no search has succeeded for MaxAge. If a search cannot show whether the password still works, only the bind of another login
// confirms it, and clients have to log in again within MaxAge.
//
// Any number of goroutines may use a Directory. The caller decides which names belong to the cluster's own users, and must not
// pass those names to the Directory.
package ldap
