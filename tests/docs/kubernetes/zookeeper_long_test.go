//go:build long

package kubernetes

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// plainZooKeeper runs a single broker without security, whose jobs have the brokers' settings.
func (s *scenario) plainZooKeeper() {
	s.startZooKeeper("2181", "clientPort=2181\n")
	s.run(`helm install barnabas deploy/helm/barnabas --set image.tag=TAG,security.enabled=false,zookeeper.connect=10.89.0.2:2181/kafka \
  --set-json 'declared.topics=[{"name": "orders"}]' --wait --timeout 10m
inside produce orders hello
inside cluster close-to-apache | grep "nothing to change"
fails "cannot be removed" upgrade --set zookeeper.connect=
fails "path in zookeeper.connect" upgrade --set zookeeper.connect=10.89.0.2:2181/other
test "$(kubectl get statefulset barnabas -o jsonpath={.metadata.generation})" = 1
inside consume orders --from-beginning --exit | grep hello
` + removal)
}

// zooKeeperCredentials writes the files that the page expects, and those of the server.
const zooKeeperCredentials = `barnabas cert ca
barnabas cert server 10.89.0.2 --name zookeeper
barnabas cert client barnabas-node
cp certs/ca.pem zookeeper-ca.pem
cp certs/barnabas-node.pem broker.pem
module=org.apache.zookeeper.server.auth.DigestLoginModule
echo "Client { $module required username=\"kafka\" password=\"secret\"; };" > client.jaas
echo "Server { $module required user_kafka=\"secret\"; };" > server.jaas`

const secureZooKeeperConfig = `secureClientPort=2182
serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory
ssl.keyStore.location=certs/zookeeper.pem
ssl.trustStore.location=certs/ca.pem
authProvider.sasl=org.apache.zookeeper.server.auth.SASLAuthenticationProvider
`

// generatedAdminProperties writes the settings of a client of a cluster whose Secrets the chart has generated.
const generatedAdminProperties = `kubectl get secret barnabas-ca -o 'jsonpath={.data.ca\.crt}' | base64 -d > ca.crt
password=$(kubectl get secret barnabas-admin -o jsonpath={.data.password} | base64 -d)
cat > admin.properties <<END
security.protocol=SASL_SSL
ssl.truststore.type=PEM
ssl.truststore.location=ca.crt
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password="$password";
END`

// secureZooKeeper installs a secure cluster on ZooKeeper with TLS and a login, and leaves ZooKeeper under load.
func (s *scenario) secureZooKeeper(all []block) {
	const installing = 2 // blocks of the installation
	s.run(zooKeeperCredentials)
	s.startZooKeeper("2182", secureZooKeeperConfig, "-Djava.security.auth.login.config=server.jaas")
	s.run(strings.Replace(joined(all[:installing]), "zk-1:2182,zk-2:2182,zk-3:2182", "10.89.0.2:2182", 1))
	s.run(generatedAdminProperties + "\n" + awaitService)
	s.underLoad(all[installing:], s.load("admin.properties"))
	s.run(`test "$(kubectl get statefulset barnabas -o yaml | grep -ci zookeeper[._]connect)" = 0
kubectl delete secret zookeeper-tls zookeeper-login
kubectl delete pod barnabas-2
has_brokers 3
` + removal)
}

// startZooKeeper runs one server beside the control plane, and returns when it listens on the port.
func (s *scenario) startZooKeeper(port, config string, jvm ...string) {
	jars, jarsErr := s.cache.Jars("3.9.2")
	classPath, err := s.cache.ToolClassPath(jars)
	config += "dataDir=zookeeper\ntickTime=2000\nadmin.enableServer=false\n"
	if err := errors.Join(jarsErr, err, os.WriteFile(filepath.Join(s.dir, "zoo.cfg"), []byte(config), 0o644)); err != nil {
		s.t.Fatal(err)
	}
	java := []string{"java", "-XX:-UseContainerSupport", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"} // it finds no control group there
	s.startServer(slices.Concat(java, jvm, []string{"-cp", classPath, "org.apache.zookeeper.server.quorum.QuorumPeerMain", "./zoo.cfg"})...)
	s.run("until (: < /dev/tcp/10.89.0.2/" + port + ") 2> /dev/null; do [ $SECONDS -lt 300 ]; sleep 1; done")
}

// startServer runs a program beside the control plane until the scenario ends.
func (s *scenario) startServer(command ...string) {
	server := s.command(command...)
	if err := server.Start(); err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() {
		server.Process.Signal(syscall.SIGTERM)
		server.Wait()
	})
}
