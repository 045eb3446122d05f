//go:build long

// Package kubernetes runs the commands of docs/guides/kubernetes.md, in their order, on a real Kubernetes with three nodes in three
// zones, while a producer with acks=all goes on. A scenario fails if a command does, or if the producer loses a record or notices a
// step (tests/docs/load).
//
//	go test -count=1 -tags peers,long -v -timeout 3h ./tests/docs/kubernetes -run '/(rollback|sites)'
//
// Each scenario has a namespace of its own. Those that drain or break nodes run first, one at a time. The others run in parallel, as
// many as -parallel says. They need CPU time: with five at once on one free core, brokers have lost their quorum, and requests have timed out.
//
// up.sh starts the control plane and the nodes, and needs root. Their programs come from conda-forge (micromamba) and from Debian or
// Ubuntu; the first start takes some minutes. Each node has its own kubelet, containerd, kube-proxy, network, mounts, processes and
// control groups. No packet leaves the cluster, so images are imported as files. Volumes are directories on one node. Nothing enforces
// a NetworkPolicy, and there are no load balancers. A machine can run one such cluster; only control groups v1 have been tried.
//
// To keep a cluster between runs, or to use it by hand:
//
//	export K8S_DIR=/var/tmp/kubernetes
//	./up.sh
//	go test -count=1 -tags peers,long -v -timeout 3h . -cluster $K8S_DIR
//	$K8S_DIR/enter kubectl get nodes
//	./node.sh kill 3
//	./down.sh
//
// After an interrupted test, down.sh removes its cluster, whose K8S_DIR is kubernetes in the cache of the tests.
package kubernetes

import (
	"os"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

func TestKubernetesGuide(t *testing.T) {
	if os.Geteuid() != 0 || (*clusterDir == "" && !tools.HaveMicromamba()) {
		t.Skip("Kubernetes needs root and micromamba")
	}
	text, err := os.ReadFile("../../../docs/guides/kubernetes.md")
	if err != nil {
		t.Fatal(err)
	}
	page := string(text)
	outside := blocks(page, "sh outside")
	c := startCluster(t)
	defer c.running.Wait()

	c.alone(t, "drains", func(s *scenario) { s.onThreeNodes(drainSteps(blocks(page, "sh drain"))) })
	c.alone(t, "silent", func(s *scenario) { s.onThreeNodes(silentNodeSteps) })
	c.alone(t, "fenced", func(s *scenario) { s.onThreeNodes(fencedBrokerSteps) })
	c.alone(t, "lost", func(s *scenario) { s.onThreeNodes(lostNodeSteps(page)) })

	c.parallel(t, "plain", func(s *scenario) { s.plain(blocks(page, "sh")) })
	c.parallel(t, "zookeeper", func(s *scenario) { s.secureZooKeeper(blocks(page, "sh zookeeper")) })
	c.parallel(t, "NodePort", func(s *scenario) {
		s.outside(waysIn["NodePort"], outside, append(passwordSteps(blocks(page, "sh password")), outsideSteps...))
	})
	c.parallel(t, "restore", func(s *scenario) { s.restore(page) })
	c.parallel(t, "rollback", func(s *scenario) {
		s.outside(waysIn["NodePort"], outside[:2], rollbackSteps(blocks(page, "sh rollback")[0]))
	})
	for _, way := range []string{"TLSRoute", "Ingress"} {
		c.parallel(t, way, func(s *scenario) { s.outside(waysIn[way], outside, outsideSteps) })
	}
	c.parallel(t, "secure", func(s *scenario) { s.secure(blocks(page, "sh secure")) })
	c.parallel(t, "zookeeper-plain", (*scenario).plainZooKeeper)
	c.parallel(t, "proxy", func(s *scenario) { s.proxy(blocks(page, "yaml proxy")[0]) })
	c.parallel(t, "recover", func(s *scenario) { s.recover(blocks(page, "sh recover")) })
	c.parallel(t, "mistake", func(s *scenario) { s.run(joined(blocks(page, "sh mistake")) + "has_brokers 3\n" + removal) })
	c.parallel(t, "sites", func(s *scenario) { s.sites(blocks(page, "sh sites")) })
	c.parallel(t, "repair", func(s *scenario) { s.onThreeNodes(repairSteps(blocks(page, "sh repair")[0])) })
	c.parallel(t, "rescue", func(s *scenario) { s.rescue(blocks(page, "sh rescue")) })
	c.parallel(t, "forgotten", func(s *scenario) { s.run(forgottenValues) })
	c.parallel(t, "applied", func(s *scenario) { s.applied(blocks(page, "sh applied")[0]) })
	c.parallel(t, "rendered", func(s *scenario) { s.rendered(blocks(page, "sh rendered")) })
}

// plain runs the commands for a cluster without security, with a load from the first record to the removal.
func (s *scenario) plain(all []block) {
	earlier, err := s.cache.BarnabasOf(*upgradeFrom)
	if err != nil {
		s.t.Fatal(err)
	}
	s.importImage(s.t, earlier, s.id+"-earlier")
	const installing = 2 // blocks up to the first record
	const removing = 2   // blocks of the removal
	// The earlier program cannot run the hooks, which generate Secrets. The next upgrade leaves this one as it is. Brokers and jobs
	// reject the setting from secretConfig if they lack its file.
	all[0].script = "kubectl create secret generic barnabas-cluster --from-literal=secret=$(openssl rand -hex 32) --from-literal=partitions=2\n" +
		all[0].script + ` --no-hooks --set security.enabled=false,clusterSecretName=barnabas-cluster --set-json 'secretConfig={"num.partitions": ` +
		`{"name": "barnabas-cluster", "key": "partitions"}}'`
	for _, b := range all[:installing] {
		s.run(strings.Replace(b.script, "image.tag=TAG", "image.tag=EARLIER_TAG", 1))
	}
	s.underLoad(all[installing:len(all)-removing], s.load(""))
	s.run(reinstallation(all[len(all)-removing], all[len(all)-1]))
}

// removal ends a scenario: all brokers must be able to stop at once.
const removal = "helm uninstall barnabas --wait"

// adminProperties writes the settings of a client of the secure cluster.
const adminProperties = `cat > admin.properties <<END
security.protocol=SASL_SSL
ssl.truststore.type=PEM
ssl.truststore.location=certs/ca.pem
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=$(kubectl get secret barnabas-admin -o jsonpath={.data.login} | base64 -d)
END`

// awaitService waits until the Service leads to a broker. That can be a second after the pods are ready.
const awaitService = "until (: < /dev/tcp/barnabas.default/9092) 2> /dev/null; do [ $SECONDS -lt 600 ]; sleep 1; done"

// awaitCertificate waits until all brokers show the newest certificate.
const awaitCertificate = `set +x
for n in 0 1 2; do
  until [ "$(openssl s_client -connect barnabas-$n.barnabas-nodes.default:9092 < /dev/null 2> /dev/null | openssl x509 -noout -serial)" = \
      "$(openssl x509 -in certs/barnabas.pem -noout -serial)" ]; do
    [ $SECONDS -lt 600 ] || { echo "barnabas-$n still has its old certificate"; exit 1; }
    sleep 1
  done
done`

// secure runs the commands for a secure cluster, with a load after its installation. The last of them renew the certificate.
func (s *scenario) secure(all []block) {
	s.run(all[0].script + "\n" + adminProperties + "\n" + awaitService)
	all[len(all)-1].script += "\n" + awaitCertificate
	s.underLoad(all[1:], s.load("admin.properties"))
	s.run(removal)
}

// block is a code block of a page, with the last heading before it.
type block struct{ heading, script string }

// blocks returns the code blocks of a page that begin with the given words. A block in a list is indented as its fence is.
func blocks(page, info string) (list []block) {
	var lines []string
	heading, fence, indent := "", "", ""
	for line := range strings.SplitSeq(page, "\n") {
		text := strings.TrimLeft(line, " ")
		isFence := strings.HasPrefix(text, "```")
		switch {
		case isFence && fence == "":
			fence, indent, lines = text, strings.TrimSuffix(line, text), nil
		case isFence:
			if fence == "```"+info {
				list = append(list, block{heading, strings.Join(lines, "\n")})
			}
			fence = ""
		case fence != "":
			lines = append(lines, strings.TrimPrefix(line, indent))
		case strings.HasPrefix(line, "##"):
			heading = strings.TrimLeft(line, "# ")
		}
	}
	return list
}

// joined returns blocks as one script that ends with a line break.
func joined(list []block) (script string) {
	for _, b := range list {
		script += b.script + "\n"
	}
	return script
}
