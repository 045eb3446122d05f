//go:build long

package kubernetes

import "strings"

// loginFunctions try the password in a file on one listener.
const loginFunctions = `replication=barnabas-0.barnabas-nodes.default.svc.cluster.local:9091
clients=barnabas.default.svc.cluster.local:9092
external=$(on_nodes $port)

save_password() { kubectl get secret "$1" -o 'jsonpath={.data.password}' | base64 -d > "$2"; }

# log_in ADDRESS MECHANISM USER FILE
log_in() {
  cat > login.properties <<END
security.protocol=SASL_SSL
ssl.truststore.type=PEM
ssl.truststore.location=ca.crt
sasl.mechanism=$2
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="$3" password="$(cat "$4")";
END
  barnabas cluster brokers -b "$1" --command-config login.properties
}

is_rejected() { fails 'SASL_AUTHENTICATION_FAILED\|UNSUPPORTED_SASL_MECHANISM' log_in "$@"; }
`

// passwordChecks looks where the passwords work, after both have been changed.
const passwordChecks = `save_password barnabas-node node-now
save_password barnabas-job job-now
log_in $replication SCRAM-SHA-512 barnabas-node node-now
is_rejected $replication SCRAM-SHA-512 barnabas-node node-before
is_rejected $clients SCRAM-SHA-512 barnabas-node node-now
is_rejected $external SCRAM-SHA-512 barnabas-node node-now
log_in $external SCRAM-SHA-512 shop password
log_in $clients SCRAM-SHA-256 barnabas-job job-now
is_rejected $clients SCRAM-SHA-256 barnabas-job job-before
is_rejected $external SCRAM-SHA-256 barnabas-job job-now
is_rejected $external SCRAM-SHA-512 barnabas-job job-now
rm cookies
` + openConsole + `browse $console/login -d "token=$token&next=/topics&user=barnabas-node" --data-urlencode password@node-now | grep -c 'the password is wrong'
test "$(curl -sS --cacert ca.crt -u "barnabas-node:$(cat node-now)" -o /dev/null -w '%{http_code}' https://barnabas-http.default.svc:8081/subjects)" = 401
has_brokers 3`

// passwordSteps change the passwords of the brokers and of the jobs with the page's four blocks, while clients outside continue.
// The second block is repeated, as after an interruption. One broker restarts while both passwords are valid.
func passwordSteps(documented []block) []block {
	create, set, expire, finish := documented[0].script, documented[1].script, documented[2].script, documented[3].script
	forJobs := strings.NewReplacer("barnabas-node", "barnabas-job").Replace
	steps := []block{
		{"new passwords", "save_password barnabas-node node-before\nsave_password barnabas-job job-before\n" + create + "\n" + forJobs(create)},
		{"set the brokers' password", set},
		{"restart with two passwords", "kubectl delete pod barnabas-1\nhas_brokers 3\nlog_in $replication SCRAM-SHA-512 barnabas-node node-before"},
		{"set the brokers' password again", set},
		{"expire the brokers' password", expire},
		{"set the jobs' password", forJobs(set)},
		{"expire the jobs' password", forJobs(expire[strings.LastIndex(expire, "\n"):])},
		{"try the passwords", finish + "\n" + forJobs(finish) + "\n" + passwordChecks},
	}
	for i := range steps {
		steps[i].script = loginFunctions + steps[i].script
	}
	return steps
}
