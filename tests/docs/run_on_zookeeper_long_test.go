//go:build long

package docs_test

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/walk"
)

// Three brokers start on three ZooKeeper servers that have the settings of the page. Then the znodes are opened, which stops the
// start of a broker, and protected again.
func TestRunOnZooKeeperPageRunsAsWritten(t *testing.T) {
	const page = "zookeeper.md"
	cache := openCacheForMigration(t)
	settings := regexp.MustCompile("(?s)```properties\n(.*?) *```").FindStringSubmatch(readGuide(t, page))
	if settings == nil {
		t.Fatal("the page lacks the settings of ZooKeeper")
	}
	// The quotes keep runOnMachines from taking the folder of the jars for a host.
	apache := strings.ReplaceAll(apacheFunctions(t, cache, peers.Apache39OverZK), "kafka-", "kafka''-")
	w := insert(t, parse(t, page, "new"),
		walk.Before("umask", apache+`follow() { "$@" > printed.txt; }`+"\n"),
		walk.Before("barnabas user create alice", `
for id in 1 2 3; do
	mkdir zoo$id
	cp server.jaas cluster/certs/ca.pem cluster/certs/zk-$id.pem zoo$id
	echo $id > zoo$id/myid
	sed "s#/etc/zookeeper#$PWD/zoo$id#; s/zk-1/zk-$id/" > zoo$id/zoo.cfg <<< '`+settings[1]+`'
	printf '%s\n' dataDir=$PWD/zoo$id secureClientPortAddress=zk-$id initLimit=30 syncLimit=30 admin.enableServer=false \
		server.1=zk-1:2888:3888 server.2=zk-2:2888:3888 server.3=zk-3:2888:3888 >> zoo$id/zoo.cfg
	launch zoo$id apache -Djava.security.auth.login.config=zoo$id/server.jaas org.apache.zookeeper.server.quorum.QuorumPeerMain zoo$id/zoo.cfg
done
sed "s#location=.*/#location=$PWD/cluster/kafka-1/#" cluster/kafka-1/server.properties > tls.properties
migration() {
	KAFKA_OPTS=-Djava.security.auth.login.config=client.jaas barnabas zookeeper-security-migration.sh --zk-tls-config-file tls.properties "$@"
}
for id in 1 2 3; do eventually prints "no cluster" migration --zookeeper.acl secure --zookeeper.connect zk-$id:2182/kafka; done
. plan.sh
follow cat printed.txt
fails prints znodes barnabas cluster status
prints "nothing to change" barnabas cluster close-to-apache
`),
		walk.Before("sudo -u barnabas env", `
for user in alice bob; do
	echo the-password-of-$user | barnabas user password $user --password-stdin
	sed "s/username=.*/username=\"$user\" password=\"the-password-of-$user\";/" cluster/admin.properties > $user.properties
done
eventually barnabas produce salaries 100 -C alice.properties
eventually holds 100 salaries -C alice.properties
eventually holds hello greetings -C bob.properties
fails barnabas produce greetings no -C bob.properties
fails barnabas consume salaries --from-beginning --exit -C bob.properties

migration --zookeeper.acl unsecure --zookeeper.connect zk-1:2182/kafka
export BARNABAS_COMMAND_CONFIG=$PWD/cluster/admin.properties
cd "$MACHINES/kafka-1"
another=(barnabas start etc/server.properties --override node.id=4 --override log.dirs=$PWD/other)
KAFKA_OPTS=-Djava.security.auth.login.config=etc/zookeeper.jaas prints "strict: znodes are open.*one is" "${another[@]}"
prints "strict: znodes are open.*set.acl is false" "${another[@]}" --override zookeeper.set.acl=false
`),
		walk.AtEnd(`
systemctl restart
eventually barnabas cluster status --brokers 3 --wait 1m
barnabas topic create later
KAFKA_OPTS=-Djava.security.auth.login.config=etc/zookeeper.jaas prints "znodes are protected" barnabas doctor etc/server.properties
`))
	network := fmt.Sprintf("127.%d.%d.1", 1+rand.IntN(254), rand.IntN(256))
	w.Script = strings.ReplaceAll(w.Script, "zk-", network)
	w.Script = strings.ReplaceAll(w.Script, "--"+network, "--zk-") // an option, and no host
	for i := range w.Want {
		w.Want[i] = strings.ReplaceAll(w.Want[i], "zk-", network)
	}
	runOnMachines(t, w)
}
