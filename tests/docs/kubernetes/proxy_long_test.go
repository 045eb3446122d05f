//go:build long

package kubernetes

import (
	"strings"

	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

// proxyFiles configures HAProxy on the machine outside, 10.89.0.3, and gives the clients names that lead to it.
const proxyFiles = `for p in $port $((port + 1)); do
  echo "listen port-$p
  mode tcp
  bind 10.89.0.3:$p
  timeout connect 5s
  timeout client 5m
  timeout server 5m"
  for n in 1 2 3; do echo "  server node$n 10.89.0.1$n:$p send-proxy-v2 check inter 1s"; done
done > haproxy.cfg
echo 10.89.0.3 barnabas.kafka.example.com barnabas-0.kafka.example.com > hosts`

// secureClient writes the settings of a client of security.enabled.
const secureClient = `kubectl get secret barnabas-ca -o 'jsonpath={.data.ca\.crt}' | base64 -d > ca.crt
client() {
  local password; password=$(kubectl get secret $2 -o jsonpath={.data.password} | base64 -d)
  cat <<END
security.protocol=SASL_SSL
ssl.truststore.type=PEM
ssl.truststore.location=ca.crt
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="$1" password="$password";
END
}
`

// proxyChecks has a user that may write only from 10.89.0.2, where the scripts run.
const proxyChecks = `helm install barnabas deploy/helm/barnabas --set image.tag=TAG,security.enabled=true,external.nodePort=$port -f proxy.yaml \
  --set-json 'declared={"topics": [{"name": "orders"}], "users": [{"name": "shop"}],
    "acls": [{"principal": "User:shop", "preset": "producer", "topics": ["orders"], "hosts": ["10.89.0.2"]}]}' --wait --timeout 10m
` + secureClient + `client shop barnabas-user-shop > shop.properties
produce() {
  "${@:2}" unshare --mount bash -c "mount --bind hosts /etc/hosts &&
    barnabas produce orders $1 -b barnabas.kafka.example.com:$port -C shop.properties"
}
until produce allowed; do [ $SECONDS -lt 900 ]; sleep 1; done
fails "authoriz\|permission" produce denied nsenter --net=/run/netns/outside
test "$(inside consume orders --from-beginning --exit | sort -u)" = allowed
inside audit search /var/lib/barnabas/audit.log -o json | grep User:shop | grep -c 10.89.0.3
`

// proxy puts HAProxy in front of the node ports, with the page's values. An ACL then sees the client's address.
func (s *scenario) proxy(values block) {
	if err := tools.Install(s.t.Output(), "haproxy"); err != nil {
		s.t.Fatal(err)
	}
	s.run("echo '" + strings.Replace(values.script, "192.0.2.7", "10.89.0.3", 1) + "' > proxy.yaml\n" + proxyFiles)
	s.startServer("nsenter", "--net=/run/netns/outside", "haproxy", "-db", "-q", "-f", "haproxy.cfg")
	s.run(proxyChecks + removal)
}
