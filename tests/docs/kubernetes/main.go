package main

import (
	"bufio"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// scenarios each install a cluster, and remove it at their end.
var scenarios = []string{"plain", "secure", "NodePort", "TLSRoute", "Ingress", "rollback", "recover", "restore", "sites"}

func main() {
	node := flag.String("node", "", "directory of a node that up.sh has started; by default one is started for the test")
	only := flag.String("only", strings.Join(scenarios, ","), "the scenarios to run")
	from := flag.String("upgrade-from", peers.EarlierRevision, "revision, or program, that the plain cluster is installed with")
	flag.Parse()
	chosen := strings.Split(*only, ",")
	for _, name := range chosen {
		if !slices.Contains(scenarios, name) {
			fmt.Fprintln(os.Stderr, "kubernetes: -only does not know", name)
			os.Exit(2)
		}
	}
	if missing := exec.Command("micromamba", "--version").Run(); os.Geteuid() != 0 || (missing != nil && *node == "") {
		fmt.Println("skipped: a Kubernetes node needs root and micromamba")
	} else if err := run(*node, chosen, *from); err != nil {
		fmt.Fprintln(os.Stderr, "kubernetes:", err)
		os.Exit(1)
	}
}

// tester runs commands on the node.
type tester struct {
	enter        string      // program that runs a command there
	dir          string      // where the commands of the documentation are run
	earlier, now string      // tags of images
	inputs       []io.Writer // of the clients that run
}

func run(node string, chosen []string, from string) (err error) {
	cache, err := peers.OpenCache(os.Stderr)
	if err != nil {
		return err
	}
	if node == "" {
		node = filepath.Join(cache.Dir, "kubernetes")
		defer func() { err = errors.Join(err, visible("tests/docs/kubernetes/down.sh", node).Run()) }()
		if err := visible("tests/docs/kubernetes/up.sh", node).Run(); err != nil {
			return err
		}
	}
	dir, err := os.MkdirTemp("", "barnabas-kubernetes-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	tag := fmt.Sprint("test-", time.Now().Unix())
	t := &tester{enter: filepath.Join(node, "enter"), dir: dir, earlier: tag + "-earlier", now: tag}
	if !slices.Contains(chosen, "plain") {
		from = ""
	}
	if err := t.install(cache, from); err != nil {
		return err
	}
	page, err := os.ReadFile("docs/guides/kubernetes.md")
	if err != nil {
		return err
	}
	var noticed error // by the clients, which is no reason to stop
	for _, kind := range chosen {
		fmt.Println("scenario", kind)
		var now error
		outside := blocks(string(page), "sh outside")
		switch kind {
		case "plain":
			now, err = t.plain(blocks(string(page), "sh"))
		case "secure":
			now, err = t.secure(blocks(string(page), "sh secure"))
		case "NodePort":
			now, err = t.outside(cache, waysIn[kind], outside, append(passwordSteps(blocks(string(page), "sh password")), outsideSteps...))
		case "rollback":
			now, err = t.outside(cache, waysIn["NodePort"], outside[:2], rollbackSteps(blocks(string(page), "sh rollback")[0]))
		case "recover":
			err = t.recover(blocks(string(page), "sh recover"))
		case "restore":
			err = t.restore(string(page))
		case "sites":
			err = t.sites(blocks(string(page), "sh sites"))
		default:
			now, err = t.outside(cache, waysIn[kind], outside, outsideSteps)
		}
		noticed = errors.Join(noticed, now)
		if err != nil {
			return errors.Join(noticed, err, t.run(describeFailure, ""))
		}
	}
	return noticed
}

// describeFailure prints why pods are not ready, before the node is removed.
const describeFailure = `kubectl get pod,pvc --all-namespaces
kubectl get event --field-selector type=Warning | tail -n 20
for pod in $(kubectl get pod -o name); do kubectl logs $pod --all-containers --prefix --tail 20 || true; done`

// install builds the programs, and gives the node the images of this tree and, unless from is empty, of that revision.
func (t *tester) install(cache *peers.Cache, from string) error {
	program, err := cache.Barnabas()
	if err != nil {
		return err
	}
	programs := map[string]string{t.now: program}
	if from != "" {
		if programs[t.earlier], err = cache.BarnabasOf(from); err != nil {
			return err
		}
	}
	if err := errors.Join(os.Symlink(filepath.Join(cache.Root, "deploy"), filepath.Join(t.dir, "deploy")), os.Symlink(program, filepath.Join(t.dir, "barnabas")),
		visible("go", "build", "-trimpath", "-o", filepath.Join(t.dir, "load"), "./tests/docs/load").Run()); err != nil {
		return err
	}
	for tag, program := range programs {
		image := visible("go", "run", "./image", "-program", program, "-version", tag, "-arch", runtime.GOARCH, "-out", t.dir)
		image.Dir = "deploy"
		if err := image.Run(); err != nil {
			return err
		}
		if err := t.run("ctr -n k8s.io images import barnabas-image-"+runtime.GOARCH+".tar", ""); err != nil {
			return err
		}
	}
	return nil
}

// plain runs the commands for a cluster without security, with a load from the first record to the removal.
func (t *tester) plain(all []block) (noticed, err error) {
	const installing = 2 // blocks up to the first record
	const removing = 2   // blocks of the removal
	// The earlier program cannot run the hooks, which generate Secrets. The next upgrade leaves this one as it is. Brokers and jobs
	// reject the setting from secretConfig if they lack its file.
	all[0].script = "kubectl create secret generic barnabas-cluster --from-literal=secret=$(openssl rand -hex 32) --from-literal=partitions=2\n" +
		all[0].script + ` --no-hooks --set clusterSecretName=barnabas-cluster --set-json 'secretConfig={"num.partitions": ` +
		`{"name": "barnabas-cluster", "key": "partitions"}}'`
	for _, b := range all[:installing] {
		if err := t.run(b.script, t.earlier); err != nil {
			return nil, err
		}
	}
	if noticed, err = t.underLoad(all[installing:len(all)-removing], load("")); err != nil {
		return noticed, err
	}
	return noticed, t.run(functions+reinstallation(all[len(all)-removing], all[len(all)-1]), t.now)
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
  until [ "$(openssl s_client -connect barnabas-$n.barnabas-nodes:9092 < /dev/null 2> /dev/null | openssl x509 -noout -serial)" = "$(openssl x509 -in certs/barnabas.pem -noout -serial)" ]; do
    [ $SECONDS -lt 180 ] || { echo "barnabas-$n still has its old certificate"; exit 1; }
    sleep 1
  done
done`

// secure runs the commands for a secure cluster, with a load after its installation. The last of them renew the certificate.
func (t *tester) secure(all []block) (noticed, err error) {
	if err := t.run(all[0].script+"\n"+adminProperties+"\n"+awaitService, t.now); err != nil {
		return nil, err
	}
	all[len(all)-1].script += "\n" + awaitCertificate
	if noticed, err = t.underLoad(all[1:], load("admin.properties")); err != nil {
		return noticed, err
	}
	return noticed, t.run(removal, "")
}

// load returns the command of a producer inside Kubernetes, with the given properties file.
func load(properties string) []string {
	return []string{"./load", "barnabas.default.svc.cluster.local:9092", properties}
}

// underLoad runs steps while clients go on. A client prints a line when it works, gets the name of each step as a line, and ends with
// its input. noticed is their verdict.
func (t *tester) underLoad(steps []block, clients ...[]string) (noticed, err error) {
	if len(clients) == 0 {
		for _, step := range steps {
			fmt.Fprintln(io.MultiWriter(t.inputs...), step.heading)
			if err := t.run(step.script, t.now); err != nil {
				return nil, err
			}
		}
		return nil, nil
	}
	client := exec.Command(t.enter, clients[0]...)
	client.Dir, client.Stderr = t.dir, os.Stderr
	input, err := client.StdinPipe()
	if err != nil {
		return nil, err
	}
	pipe, err := client.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := client.Start(); err != nil {
		return nil, err
	}
	output := bufio.NewReader(pipe)
	if _, err = output.ReadString('\n'); err == nil {
		t.inputs = append(t.inputs, input)
		noticed, err = t.underLoad(steps, clients[1:]...)
		t.inputs = t.inputs[:len(t.inputs)-1]
	}
	input.Close()
	io.Copy(os.Stdout, output)
	if failed := client.Wait(); failed != nil {
		noticed = errors.Join(noticed, fmt.Errorf("%s: %w", strings.Join(clients[0], " "), failed))
	}
	return noticed, err
}

// run runs a script on the node, and shows it. tag is that of the image which it installs.
func (t *tester) run(script, tag string) error {
	script = strings.NewReplacer("REGISTRY/barnabas", "barnabas", "image.tag=TAG", "image.tag="+tag, "NEW_TAG", t.now).Replace(script)
	cmd := visible(t.enter, "bash", "-euxo", "pipefail", "-c", script)
	cmd.Dir, cmd.Env = t.dir, append(os.Environ(), "PATH="+t.dir+":"+os.Getenv("PATH"))
	began := time.Now()
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%w in\n%s", err, script)
	}
	fmt.Println("took", time.Since(began).Round(100*time.Millisecond))
	return nil
}

// visible returns a command whose output is shown.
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
