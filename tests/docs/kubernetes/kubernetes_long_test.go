//go:build long

// Package kubernetes runs the commands of docs/guides/kubernetes.md, in their order, on a real Kubernetes with one node, while a
// producer with acks=all goes on. The plain cluster begins with the program of an earlier revision. It fails if a command
// does, or if the producer notices a step (tests/docs/load). Then a Java and a librdkafka client write and read from outside,
// through node ports and through Traefik, while the cluster is updated and grows. The scenario NodePort also changes passwords.
// In the scenarios rollback, recover, restore and sites, something fails.
//
//	go test -count=1 -tags peers,long -v -timeout 3h ./tests/docs/kubernetes -run '/(rollback|sites)'
//
// The node is started by up.sh, in namespaces of its own, and needs root. Its programs come from conda-forge (micromamba) and
// from Debian or Ubuntu; the first start takes some minutes. It has its own network, mounts, processes and host name, and no
// way out of it, so images are imported as files. `enter COMMAND` in its directory runs a command on it. After an interrupted
// test, down.sh removes the node.
package kubernetes

import (
	"bufio"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/tests/internal/workdir"
)

var (
	nodeDir     = flag.String("node", "", "absolute path of the directory of a node that up.sh has started; by default the test starts one")
	upgradeFrom = flag.String("upgrade-from", peers.EarlierRevision, "revision, or absolute path of a program, that the plain cluster is installed with")
)

func TestKubernetesGuide(t *testing.T) {
	if os.Geteuid() != 0 || (*nodeDir == "" && !tools.HaveMicromamba()) {
		t.Skip("a Kubernetes node needs root and micromamba")
	}
	text, err := os.ReadFile("../../../docs/guides/kubernetes.md")
	if err != nil {
		t.Fatal(err)
	}
	page := string(text)
	outside := blocks(page, "sh outside")
	n := startNode(t)
	n.scenario(t, "plain", func(t *testing.T) { n.plain(t, blocks(page, "sh")) })
	n.scenario(t, "secure", func(t *testing.T) { n.secure(t, blocks(page, "sh secure")) })
	n.scenario(t, "NodePort", func(t *testing.T) {
		n.outside(t, waysIn["NodePort"], outside, append(passwordSteps(blocks(page, "sh password")), outsideSteps...))
	})
	for _, way := range []string{"TLSRoute", "Ingress"} {
		n.scenario(t, way, func(t *testing.T) { n.outside(t, waysIn[way], outside, outsideSteps) })
	}
	n.scenario(t, "rollback", func(t *testing.T) {
		n.outside(t, waysIn["NodePort"], outside[:2], rollbackSteps(blocks(page, "sh rollback")[0]))
	})
	n.scenario(t, "recover", func(t *testing.T) { n.recover(t, blocks(page, "sh recover")) })
	n.scenario(t, "restore", func(t *testing.T) { n.restore(t, page) })
	n.scenario(t, "sites", func(t *testing.T) { n.sites(t, blocks(page, "sh sites")) })
}

// node is the Kubernetes node.
type node struct {
	cache        *peers.Cache
	enter        string // program that runs a command there
	dir          string // where the commands of the documentation are run
	earlier, now string // tags of images
}

// startNode starts the node, builds the programs, and imports the image of this tree.
func startNode(t *testing.T) *node {
	cache, home := peers.CacheFor(t), *nodeDir
	if home == "" {
		home = filepath.Join(cache.Dir, "kubernetes")
		t.Cleanup(func() { mustRun(t, visible("./down.sh", home)) })
		mustRun(t, visible("./up.sh", home))
	}
	tag := fmt.Sprint("test-", time.Now().Unix())
	n := &node{cache: cache, enter: filepath.Join(home, "enter"), dir: workdir.New(t), earlier: tag + "-earlier", now: tag}
	program, err := cache.Barnabas()
	if err != nil {
		t.Fatal(err)
	}
	for name, target := range map[string]string{"deploy": filepath.Join(cache.Root, "deploy"), "barnabas": program} {
		if err := os.Symlink(target, filepath.Join(n.dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	mustRun(t, visible("go", "build", "-trimpath", "-o", filepath.Join(n.dir, "load"), "../load"))
	n.importImage(t, program, n.now)
	return n
}

// scenario runs a subtest that installs a cluster, and removes it at its end. If the subtest stops before that, the node is
// of no use for the next one, and the whole test stops.
func (n *node) scenario(t *testing.T, name string, test func(*testing.T)) {
	installed := false
	t.Run(name, func(t *testing.T) {
		installed = true
		test(t)
		installed = false
	})
	if installed {
		n.run(t, describeFailure, "")
		t.FailNow()
	}
}

// describeFailure prints why pods are not ready, before the node is removed.
const describeFailure = `kubectl get pod,pvc --all-namespaces
kubectl get event --field-selector type=Warning | tail -n 20
for pod in $(kubectl get pod -o name); do kubectl logs $pod --all-containers --prefix --tail 20 || true; done`

// importImage builds the image of a program, and imports it into the node.
func (n *node) importImage(t *testing.T, program, tag string) {
	image := visible("go", "run", "./image", "-program", program, "-version", tag, "-arch", runtime.GOARCH, "-out", n.dir)
	image.Dir = filepath.Join(n.cache.Root, "deploy")
	mustRun(t, image)
	n.run(t, "ctr -n k8s.io images import barnabas-image-"+runtime.GOARCH+".tar", "")
}

// plain runs the commands for a cluster without security, with a load from the first record to the removal.
func (n *node) plain(t *testing.T, all []block) {
	earlier, err := n.cache.BarnabasOf(*upgradeFrom)
	if err != nil {
		t.Fatal(err)
	}
	n.importImage(t, earlier, n.earlier)
	const installing = 2 // blocks up to the first record
	const removing = 2   // blocks of the removal
	// The earlier program cannot run the hooks, which generate Secrets. The next upgrade leaves this one as it is. Brokers and jobs
	// reject the setting from secretConfig if they lack its file.
	all[0].script = "kubectl create secret generic barnabas-cluster --from-literal=secret=$(openssl rand -hex 32) --from-literal=partitions=2\n" +
		all[0].script + ` --no-hooks --set clusterSecretName=barnabas-cluster --set-json 'secretConfig={"num.partitions": ` +
		`{"name": "barnabas-cluster", "key": "partitions"}}'`
	for _, b := range all[:installing] {
		n.run(t, b.script, n.earlier)
	}
	n.underLoad(t, all[installing:len(all)-removing], load(""))
	n.run(t, functions+reinstallation(all[len(all)-removing], all[len(all)-1]), n.now)
}

// removal leaves the node ready for the next cluster.
const removal = "helm uninstall barnabas --wait && kubectl delete job,pvc,secret --all"

// adminProperties writes the settings of a client of the secure cluster.
const adminProperties = `cat > admin.properties <<END
security.protocol=SASL_SSL
ssl.truststore.type=PEM
ssl.truststore.location=certs/ca.pem
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=$(kubectl get secret barnabas-admin -o jsonpath={.data.login} | base64 -d)
END`

// awaitService waits until the Service leads to a broker. That can be a second after the pods are ready.
const awaitService = "until (: < /dev/tcp/barnabas/9092) 2> /dev/null; do [ $SECONDS -lt 600 ]; sleep 1; done"

// awaitCertificate waits until all brokers show the newest certificate.
const awaitCertificate = `set +x
for n in 0 1 2; do
  until [ "$(openssl s_client -connect barnabas-$n.barnabas-nodes:9092 < /dev/null 2> /dev/null | openssl x509 -noout -serial)" = \
      "$(openssl x509 -in certs/barnabas.pem -noout -serial)" ]; do
    [ $SECONDS -lt 180 ] || { echo "barnabas-$n still has its old certificate"; exit 1; }
    sleep 1
  done
done`

// secure runs the commands for a secure cluster, with a load after its installation. The last of them renew the certificate.
func (n *node) secure(t *testing.T, all []block) {
	n.run(t, all[0].script+"\n"+adminProperties+"\n"+awaitService, n.now)
	all[len(all)-1].script += "\n" + awaitCertificate
	n.underLoad(t, all[1:], load("admin.properties"))
	n.run(t, removal, "")
}

// load returns the command of a producer inside Kubernetes, with the given properties file.
func load(properties string) []string {
	return []string{"./load", "barnabas.default.svc.cluster.local:9092", properties}
}

// underLoad runs steps while clients go on. A client prints a line when it works, gets the name of each step as a line, and ends with
// its input. It exits with an error if it has noticed a step.
func (n *node) underLoad(t *testing.T, steps []block, clients ...[]string) {
	var inputs []io.Writer
	for _, command := range clients {
		input, stop := n.startClient(t, command)
		defer stop()
		inputs = append(inputs, input)
	}
	for _, step := range steps {
		fmt.Fprintln(io.MultiWriter(inputs...), step.heading)
		n.run(t, step.script, n.now)
	}
}

// startClient starts a client of underLoad, and returns when it works.
func (n *node) startClient(t *testing.T, command []string) (_ io.Writer, stop func()) {
	client := exec.Command(n.enter, command...)
	client.Dir, client.Stderr = n.dir, os.Stderr
	input, err := client.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	pipe, err := client.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := client.Start(); err != nil {
		t.Fatal(err)
	}
	output := bufio.NewReader(pipe)
	stop = func() {
		input.Close()
		io.Copy(t.Output(), output)
		if err := client.Wait(); err != nil {
			t.Errorf("%s: %v", client, err)
		}
	}
	if _, err := output.ReadString('\n'); err != nil {
		stop()
		t.Fatalf("%s did not start: %v", client, err)
	}
	return input, stop
}

// run runs a script on the node, and shows it. tag is that of the image which it installs.
func (n *node) run(t *testing.T, script, tag string) {
	t.Helper()
	script = strings.NewReplacer("REGISTRY/barnabas", "barnabas", "image.tag=TAG", "image.tag="+tag, "NEW_TAG", n.now).Replace(script)
	cmd := visible(n.enter, "bash", "-euxo", "pipefail", "-c", script)
	cmd.Dir, cmd.Env = n.dir, append(os.Environ(), "PATH="+n.dir+":"+os.Getenv("PATH"))
	began := time.Now()
	mustRun(t, cmd)
	t.Log("took", time.Since(began).Round(100*time.Millisecond))
}

func mustRun(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	if err := cmd.Run(); err != nil {
		t.Fatalf("%v in\n%s", err, cmd)
	}
}

// visible returns a command whose output is shown. With t.Output, the command would also wait for its background processes.
func visible(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(name, args...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	return cmd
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
