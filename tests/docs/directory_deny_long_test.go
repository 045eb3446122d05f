//go:build long

package docs_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/kerberostest"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/internal/testkit/walk"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// twoSites starts the clusters east and west, both tied to the directory of $SETTINGS. On east, each user may read the topic salaries
// and its schema, except the members of $GROUP. west is its mirror.
const twoSites = `
declare -A sasl=([east]=localhost:9001 [west]=localhost:9002) tls=([east]=localhost:9003 [west]=localhost:9004)
declare -A http=([east]=localhost:9005 [west]=localhost:9006) console=([east]=localhost:9007 [west]=localhost:9008)
plain='org.apache.kafka.common.security.plain.PlainLoginModule required'
kerberos='com.sun.security.auth.module.Krb5LoginModule required'
barnabas cert ca --name people
barnabas cert server localhost --name broker
for person in admin alice bob; do
	printf '%s\n' security.protocol=SASL_PLAINTEXT sasl.mechanism=PLAIN \
		"sasl.jaas.config=$plain username=\"$person\" password=\"$person-Secret-1\";" > $person.password
	if [ $person = admin ]; then continue; fi
	echo $person-Secret-1 | kinit -c FILE:$person.cache $person
	printf '%s\n' security.protocol=SASL_PLAINTEXT sasl.kerberos.service.name=kafka \
		"sasl.jaas.config=$kerberos useTicketCache=true ticketCache=\"$person.cache\";" > $person.ticket
	barnabas cert client $person
	cp certs/$person.properties $person.certificate
done
at() { barnabas "${@:2}" -b ${sasl[$1]} -C admin.password; }
start() { launch $1 barnabas start $1.properties "${@:2}"; eventually at $1 topic list; }
for site in east west; do
	cat > $site.properties <<END
log.dirs=$site-data
listeners=SASL_PLAINTEXT://${sasl[$site]},SSL://${tls[$site]}
security.inter.broker.protocol=SSL
barnabas.http.listeners=HTTPS://${http[$site]}
barnabas.console.listener=HTTPS://${console[$site]}
barnabas.admin.listener=
offsets.topic.num.partitions=1
ssl.keystore.type=PEM
ssl.keystore.location=certs/broker.pem
ssl.truststore.type=PEM
ssl.truststore.location=certs/ca.pem
ssl.client.auth=requested
listener.name.ssl.ssl.client.auth=required
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:admin;User:CN=broker
sasl.enabled.mechanisms=GSSAPI,PLAIN
listener.name.sasl_plaintext.plain.sasl.jaas.config=$plain username="admin" password="admin-Secret-1" user_admin="admin-Secret-1";
listener.name.sasl_plaintext.gssapi.sasl.jaas.config=$kerberos isInitiator=false useKeyTab=true storeKey=true keyTab="$KEYTAB" principal="kafka/localhost";
barnabas.ldap.lookup.enable=true
barnabas.ldap.certificate.authorities=$(openssl x509 -in certs/ca.pem -noout -subject -nameopt RFC2253 | cut -d= -f2-)
$SETTINGS
END
	start $site
	at $site acl create --allow-principal 'User:*' --operation Read --group readers
done

# The following functions use the variables site, person and login. Each by_ function prints what the person can read.
web() {
	local credentials=(-u $person:$person-Secret-1)
	if [ $login = certificate ]; then credentials=(--cert certs/$person.pem); fi
	curl -sS --noproxy '*' --cacert certs/ca.pem "${credentials[@]}" "$@"
}
page() {
	if [ $login = certificate ]; then web "https://${console[$site]}$1"; return; fi
	rm -f cookies
	local browser=(curl -sS --noproxy '*' --cacert certs/ca.pem -b cookies -c cookies) url=https://${console[$site]}
	local token=$("${browser[@]}" $url/login | sed -n 's/.*name="token" value="\([^"]*\)".*/\1/p')
	"${browser[@]}" $url/login --data-urlencode "token=$token" -d user=$person -d password=$person-Secret-1
	"${browser[@]}" "$url$1"
}
by_kafka() {
	local address=${sasl[$site]}
	if [ $login = certificate ]; then address=${tls[$site]}; fi
	barnabas consume $1 --from-beginning --exit -b $address -C $person.$login
}
by_rest() {
	local json='Content-Type: application/vnd.kafka.v2+json' group=https://${http[$site]}/consumers/readers
	web -H "$json" $group -d '{"name": "c", "format": "json", "auto.offset.reset": "earliest", "auto.commit.enable": "false"}'
	web -H "$json" $group/instances/c/assignments -d '{"partitions": [{"topic": "'$1'", "partition": 0}]}'
	web -H 'Accept: application/vnd.kafka.json.v2+json' "$group/instances/c/records?timeout=5000"
	web -X DELETE $group/instances/c
}
by_registry() { web https://${http[$site]}/subjects/$1-value/versions/1; }
by_console() { page /topics/$1/records/0/0/value; }
reads() { eventually prints content_of_$2 by_$1 $2; }
# is_denied first proves that the login works.
is_denied() { reads $1 news; prints '[Aa]uthoriz\|AUTHORIZ\|Not allowed\|"error_code": *40[34]' by_$1 $2; fails grep content_of prints.out; }

site=east person=admin login=password
for topic in news salaries; do
	at east topic create $topic
	at east produce $topic "\"content_of_$topic\""
	eventually web -f https://${http[east]}/subjects/$topic-value/versions -H 'Content-Type: application/json' \
		-d '{"schema": "{\"type\": \"fixed\", \"size\": 1, \"name\": \"content_of_'$topic'\"}"}'
	at east acl create --allow-principal 'User:*' --operation Read --topic $topic
done
at east config set cluster "barnabas.acl.principal.groups=outsiders=Group:${GROUP^^}"
fails prints warning at east acl create --deny-principal Group:outsiders --operation All --topic salaries
# This Deny matches no client at either site, and must not close the topic.
prints 'no such entry' at east acl create --deny-principal Account:gone@EXAMPLE.COM --operation All --topic salaries
at west mirror create east news salaries _schemas --acls --group '!*' --from ${sasl[east]} --from-config admin.password --refresh 1s --execute
`

// deniedNames expects the right spelling from each tool.
const deniedNames = `
site=east person=admin login=password
proposes() {
	echo "acls: [{principal: '$1', deny: true, operations: [All], topics: [unused]}]" > deny.yaml
	prints "$2" at east apply -f deny.yaml
	prints "$2" at east acl create --deny-principal "$1" --operation All --topic unused
	prints "mean $2" at east acl lint
	prints "mean $2" at east security report
	prints "mean $2" page /security
	at east acl delete --topic unused --execute
}
proposes Group:contractors "Group:$GROUP"
proposes Group:cn=contractors,ou=moved,dc=example,dc=com "Group:$GROUP"
proposes Group:Outsiders Group:outsiders
proposes Account:Bob@EXAMPLE.COM Account:bob@EXAMPLE.COM
prints Account:bob@EXAMPLE.COM at east acl create --deny-principal Account:bob@example.com --operation All --topic unused
prints 'may not Read' page '/security/explain?principal=Account:bob@EXAMPLE.COM&name=salaries'
prints 'topic news' page '/security/principal?name=Account:bob@EXAMPLE.COM'
SSL_CERT_FILE=certs/ca.pem at east export exported
prints 'No changes' at east apply -f exported/acls.yaml --check
at east acl create --allow-principal Account:gone@EXAMPLE.COM --operation Alter --cluster
prints 'the cluster differs' at east apply -f exported/acls.yaml --check
`

// untiedMirror expects that west closes the topic once its certificates get no groups, and still reports that without east.
// The operator has to allow that reduction of the protection first.
const untiedMirror = `
site=west person=bob login=certificate
halt west
prints 'less protection' barnabas doctor west.properties --override barnabas.ldap.lookup.enable=false
start west --override barnabas.ldap.lookup.enable=false \
	--override barnabas.security.reduction=groups:SASL_PLAINTEXT,groups:SSL,groups:HTTPS,groups:CONSOLE
eventually prints 'a way to log in lacks its groups' at west mirror describe
eventually prints 'User:\* *Deny' at west acl list
is_denied kafka salaries
halt east
halt west
start west
eventually prints 'problem with ACLs: 1 of .* --topic salaries' at west mirror failover east
at west mirror failover east --execute
at west acl delete --deny-principal 'User:*' --operation All --topic salaries --execute
person=alice reads kafka salaries
is_denied kafka salaries
`

func TestDenyHoldsForEachLoginAndAtTheMirror(t *testing.T) {
	tools.Need(t, "curl", "openssl")
	t.Setenv("BARNABAS_PROGRAM", programs(t)+"/barnabas")
	all := []string{"kafka", "rest", "registry", "console"}
	logins := []struct {
		name       string
		interfaces []string
	}{{"password", all}, {"certificate", all}, {"ticket", []string{"kafka"}}} // HTTP listeners take no tickets
	var cases strings.Builder
	for _, site := range []string{"east", "west"} {
		for _, login := range logins {
			for _, through := range login.interfaces {
				for _, expected := range []string{"person=alice reads", "person=bob is_denied"} {
					fmt.Fprintf(&cases, "echo case: %s\n%[1]s\n", fmt.Sprintf("site=%s login=%s %s %s salaries", site, login.name, expected, through))
				}
			}
		}
	}
	for name, start := range map[string]func(*testing.T) []string{"OpenLDAP": startOpenLDAPWithKDC, "Samba": startSambaWithPeople} {
		t.Run(name, func(t *testing.T) {
			env := start(t)
			if env == nil {
				return
			}
			w, err := walk.Step(twoSites + cases.String() + deniedNames + untiedMirror).WithFreePorts()
			if err != nil {
				t.Fatal(err)
			}
			t.Log(strings.Count(run(t, t.TempDir(), w, env...), "case: "), "cases")
		})
	}
}

// startOpenLDAPWithKDC returns the variables for twoSites. bob is a member of contractors only through his primary group.
func startOpenLDAPWithKDC(t *testing.T) []string {
	bob := strings.TrimSuffix(peers.LDAPUser("bob"), "\n") + "objectClass: posixAccount\nuidNumber: 7\ngidNumber: 7\nhomeDirectory: /\n\n"
	people := strings.ReplaceAll(peers.LDAPUser("alice")+bob, "-secret", "-Secret-1") // Active Directory needs complex passwords
	slapd := peers.StartOpenLDAP(t, people, peers.LDAPGroup("analysts", "uid=alice"),
		"dn: cn=Contractors,"+peers.OpenLDAPBase+"\nobjectClass: posixGroup\ngidNumber: 7\n\n")
	kdc := kerberostest.StartKDC(t)
	kdc.AddUser("alice", "alice-Secret-1")
	kdc.AddUser("bob", "bob-Secret-1")
	kdc.AddService("kafka/localhost")
	return []string{"KRB5_CONFIG=" + kdc.Conf(), "KEYTAB=" + kdc.KeytabPath("kafka/localhost"), "GROUP=cn=contractors," + peers.OpenLDAPBase,
		"SETTINGS=" + strings.Join(append(slapd.Settings(), "barnabas.ldap.kerberos.realms="+kerberostest.Realm), "\n")}
}

// startSambaWithPeople returns the variables for twoSites, or nil outside the network namespace.
func startSambaWithPeople(t *testing.T) []string {
	samba := cluster.StartSamba(t)
	if samba == nil {
		return nil
	}
	for _, name := range []string{"alice", "bob", "kafka"} {
		samba.Run("", "samba-tool", "user", "create", name, name+"-Secret-1")
	}
	const users = "CN=Users,DC=example,DC=com"
	samba.Modify("dn: CN=contractors," + users + "\nobjectClass: group\nsAMAccountName: contractors\nmember: CN=bob," + users + "\n\n" +
		"dn: CN=kafka," + users + "\nchangetype: modify\nadd: servicePrincipalName\nservicePrincipalName: kafka/localhost\n-\n" +
		"replace: msDS-SupportedEncryptionTypes\nmsDS-SupportedEncryptionTypes: 24\n")
	samba.Run("", "samba-tool", "group", "addmembers", "Windows Authorization Access Group", "kafka")
	samba.Run("", "samba-tool", "domain", "exportkeytab", samba.Dir+"/keytab", "--principal", "kafka/localhost")
	samba.Run("kafka-Secret-1", "tee", samba.Dir+"/password")
	_, sid, _ := strings.Cut(samba.Run("", "samba-tool", "group", "show", "contractors"), "objectSid: ")
	settings := []string{"barnabas.kerberos.pac.enable=true", "barnabas.ldap.urls=ldaps://localhost", "barnabas.ldap.base.dn=dc=example,dc=com",
		"barnabas.ldap.truststore.location=" + samba.Dir + "/ca.pem", "barnabas.ldap.kerberos.realms=" + peers.SambaRealm,
		"barnabas.ldap.bind.dn=kafka@example.com", "barnabas.ldap.bind.password.file=" + samba.Dir + "/password"}
	return append(samba.Env, "KEYTAB="+samba.Dir+"/keytab", "GROUP="+strings.Fields(sid)[0], "SETTINGS="+strings.Join(settings, "\n"))
}

func TestDirectoryGuideReplacesCertificateOfSamba(t *testing.T) {
	t.Setenv("BARNABAS_PROGRAM", programs(t)+"/barnabas")
	samba := cluster.StartSamba(t)
	if samba == nil {
		return
	}
	samba.Kill()
	samba.Run("", "sed", "-i", "/^tls /d", samba.Dir+"/smb.conf") // Samba then generates its own
	samba.Start()
	dir, search := t.TempDir(), " ldapsearch -x -H ldaps://127.0.0.1 -s base\n"
	before := walk.Step("LDAPTLS_CACERT=" + samba.Dir + "/private/tls/ca.pem fails" + search)
	run(t, dir, walk.Join(before, parse(t, "directory.md", "certificate")), samba.Env...)
	samba.Kill()
	samba.Start()
	run(t, dir, walk.Step("LDAPTLS_CACERT=directory-ca.pem"+search), samba.Env...)
}
