//go:build long

package docs_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/internal/testkit/walk"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// directoryFunctions log alice in with each client.
const directoryFunctions = `
kafka-console-producer.sh() (apache org.apache.kafka.tools.ConsoleProducer "$@")
rdkafka() { kcat -b localhost:9094 -X security.protocol=SASL_SSL -X ssl.ca.location=certs/ca.pem "$@"; }
by_ticket() { rdkafka -X sasl.mechanism=GSSAPI -X sasl.kerberos.min.time.before.relogin=0 "$@"; }
by_password() { rdkafka -X sasl.mechanism=PLAIN -X sasl.username=alice -X sasl.password=Correct-horse-7 "$@"; }
by_java() (apache -Djava.security.krb5.conf=$KRB5_CONFIG org.apache.kafka.tools.TopicCommand --bootstrap-server localhost:9094 --list --command-config $1)
by_http() { curl -sS --cacert certs/ca.pem -u alice:Correct-horse-7 -w ' %{http_code}\n' https://localhost:9081$1; }
browser() { curl -sS --noproxy '*' $BROWSER$1; }
# sees_only_orders COMMAND expects that a Deny hides the topic salaries.
sees_only_orders() { prints orders "$@"; fails grep salaries prints.out; }
# deny GROUP lets each user read salaries, and then denies that to one of the 600 groups of alice.
deny() {
	barnabas acl create --allow-principal 'User:*' --operation Read --topic salaries
	prints salaries browser /login
	barnabas acl create --deny-principal "Group:$1" --operation All --topic salaries
	sees_only_orders browser /topics
	sees_only_orders by_password -L
	sees_only_orders by_http /topics
	prints 'is DENIED' barnabas acl explain Account:alice@EXAMPLE.COM Read topic:salaries --config server.properties
}
`

const checksWithSamba = `
echo Correct-horse-7 | KRB5CCNAME=FILE:short kinit -l 20s -S kafka/localhost alice
KRB5CCNAME=FILE:short launch short by_ticket -C -t orders -u
eventually grep from-java short.log
barnabas topic create salaries
deny "$(samba-tool group show team-599 | sed -n 's/^objectSid: //p')"
sees_only_orders by_ticket -L
{ cat alice.properties; echo 'sasl.mechanism=GSSAPI
sasl.kerberos.service.name=kafka
sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required useTicketCache=true;'; } > ticket.properties
sees_only_orders by_java ticket.properties
prints ' 200$' by_http /subjects
prints 'groups from PAC, LDAP' barnabas security report

launch reader by_password -C -t orders -u
eventually grep from-java reader.log
fails grep 'credential is no longer valid' broker.log
samba-tool user disable alice
eventually grep 'credential is no longer valid.*the account is disabled' broker.log
prints 'Log in' browser /topics
prints ' 401$' by_http /subjects
samba-tool user enable alice
eventually prints orders by_password -L
# Newer versions of librdkafka try to re-authenticate before the broker closes the connection.
eventually grep -e 'session has expired.*Account:alice' -e 'Ticket expired' broker.log short.log
# The guide moves on to OpenLDAP, which has no SIDs. A broker does not start if that would void a Deny.
barnabas acl delete --topic salaries --execute
`

const checksWithOpenLDAP = `
deny cn=team-599,dc=example,dc=com
sees_only_orders by_java alice.properties
kill -9 $SLAPD
eventually prints 'cannot check passwords at the LDAP directory' barnabas cluster status
`

func TestDirectoryGuideRunsAsWritten(t *testing.T) {
	tools.Need(t, "chromium")
	tools.Need(t, "java", "kcat", "curl", "openssl", "slapd", tools.GSSAPIModule)
	functions := apacheFunctions(t, peers.CacheFor(t), peers.Apache44) + directoryFunctions
	t.Setenv("BARNABAS_PROGRAM", programs(t)+"/barnabas")
	samba := cluster.StartSamba(t)
	if samba == nil {
		return
	}
	samba.Run("", "samba-tool", "user", "create", "alice", "Correct-horse-7")
	const group = "dn: CN=%[1]s,CN=Users,DC=example,DC=com\nobjectClass: group\nsAMAccountName: %[1]s\nmember: CN=%[2]s,CN=Users,DC=example,DC=com\n\n"
	var groups strings.Builder
	for i := range 600 {
		fmt.Fprintf(&groups, group, fmt.Sprint("team-", i), "alice")
	}
	samba.Modify(groups.String() + fmt.Sprintf(group, "analysts", "team-0"))
	samba.BackdatePasswords("alice")
	slapd := peers.StartOpenLDAP(t, strings.Replace(peers.LDAPUser("alice"), "alice-secret", "Correct-horse-7", 1),
		peers.LDAPGroups(600, "uid=alice"), peers.LDAPGroup("analysts", "cn=team-0"))
	slapd.Restart(peers.OpenLDAPNoSizeLimit)

	w := insert(t, parse(t, "directory.md", ""),
		walk.Before("samba-tool", functions+"printf "+peers.SambaAdminPassword+" > administrator.password\ncp "+samba.Dir+"/ca.pem directory-ca.pem\n"),
		walk.Before("barnabas doctor", "echo barnabas.ldap.max.age.ms=20000 >> server.properties\nsed -i '1a clockskew = 20' $KRB5_CONFIG\n"),
		walk.Before("kill $broker", checksWithSamba),
		walk.Before("sed -i", "cp "+slapd.CAFile+" directory-ca.pem\ncp "+slapd.PasswordFile+" ldap.password\n"),
		walk.Before("kill $broker", checksWithOpenLDAP))
	w.Script = strings.ReplaceAll(w.Script, "ldap://ldap.example.com", slapd.StartTLSURL)
	run(t, t.TempDir(), w, append(samba.Env, fmt.Sprint("SLAPD=", slapd.Pid), "BROWSER="+serveBrowser(t, "https://localhost:9645"))...)
}

// serveBrowser returns a URL through which a script uses one tab of Chromium. Each request returns the text of the console's list
// of topics. The path /login fills in the form as alice first.
func serveBrowser(t *testing.T, console string) string {
	tab, cancel := chromedp.NewContext(context.Background(),
		chromedp.WithAllocatorOptions(chromedp.ExecPath("chromium"), chromedp.DisableGPU, chromedp.Flag("ignore-certificate-errors", true)))
	t.Cleanup(cancel)
	if err := chromedp.Do(tab); err != nil {
		t.Fatal(err)
	}
	// leave runs a script that loads another page, and returns the text of that page.
	leave := func(script string) (text string) {
		chromedp.Run(tab, chromedp.Evaluate[any]("window.left = true; "+script+"; 0")) // it fails if the page is left first
		err := testkit.Poll(t.Context(), "the next page", func() bool {
			text, _ = chromedp.Run(tab, chromedp.Evaluate[string](`!window.left && document.readyState == "complete" ? document.body.innerText : ""`))
			return text != ""
		})
		if err != nil {
			t.Error(err)
		}
		return text
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		text := leave(fmt.Sprintf("location.href = %q", console+"/topics"))
		if r.URL.Path == "/login" {
			text = leave(`{const f = document.querySelector("form.login"); f.user.value = "alice"; f.password.value = "Correct-horse-7"; f.requestSubmit()}`)
		}
		fmt.Fprintln(w, text)
	}))
	t.Cleanup(server.Close)
	return server.URL
}
