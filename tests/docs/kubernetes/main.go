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
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

func main() {
	node := flag.String("node", "", "directory of a node that up.sh has started; by default one is started for the test")
	only := flag.String("only", "", "plain or secure: the commands for that kind of cluster alone")
	from := flag.String("upgrade-from", peers.EarlierRevision, "revision, or program, that the plain cluster is installed with")
	flag.Parse()
	if missing := exec.Command("micromamba", "--version").Run(); os.Geteuid() != 0 || missing != nil && *node == "" {
		fmt.Println("skipped: a Kubernetes node needs root and micromamba")
	} else if err := run(*node, *only, *from); err != nil {
		fmt.Fprintln(os.Stderr, "kubernetes:", err)
		os.Exit(1)
	}
}

// tester runs commands on the node.
type tester struct {
	enter        string // program that runs a command there
	dir          string // where the commands of the documentation are run
	earlier, now string // tags of images
}

func run(node, only, from string) (err error) {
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
	if err := t.install(cache, from); err != nil {
		return err
	}
	page, err := os.ReadFile("docs/guides/kubernetes.md")
	if err != nil {
		return err
	}
	var noticed [2]error // by the producer, which is no reason to stop
	if only != "secure" {
		noticed[0], err = t.plain(blocks(string(page), "sh"))
	}
	if only != "plain" && err == nil {
		noticed[1], err = t.secure(blocks(string(page), "sh secure"))
	}
	return errors.Join(noticed[0], noticed[1], err)
}

// install builds the programs, and gives the node the images of this tree and of an earlier revision.
func (t *tester) install(cache *peers.Cache, from string) error {
	earlier, err := cache.BarnabasOf(from)
	if err != nil {
		return err
	}
	program, err := cache.Barnabas()
	if err != nil {
		return err
	}
	if err := errors.Join(os.Symlink(filepath.Join(cache.Root, "deploy"), filepath.Join(t.dir, "deploy")), os.Symlink(program, filepath.Join(t.dir, "barnabas")),
		visible("go", "build", "-trimpath", "-o", filepath.Join(t.dir, "load"), "./tests/docs/load").Run()); err != nil {
		return err
	}
	for tag, program := range map[string]string{t.earlier: earlier, t.now: program} {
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
	for _, b := range all[:installing] {
		if err := t.run(b.script, t.earlier); err != nil {
			return nil, err
		}
	}
	if noticed, err = t.underLoad("", all[installing:len(all)-1]); err != nil {
		return noticed, err
	}
	return noticed, t.run(all[len(all)-1].script+"\nkubectl wait --for=delete pod --all --timeout 2m && kubectl delete pvc --all", "")
}

// adminProperties writes the settings of a client of the secure cluster.
const adminProperties = `cat > admin.properties <<END
security.protocol=SASL_SSL
ssl.truststore.type=PEM
ssl.truststore.location=certs/ca.pem
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=$(kubectl get secret barnabas-admin -o jsonpath={.data.login} | base64 -d)
END`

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
	if err := t.run(all[0].script+"\n"+adminProperties, t.now); err != nil {
		return nil, err
	}
	all[len(all)-1].script += "\n" + awaitCertificate
	if noticed, err = t.underLoad("admin.properties", all[1:]); err != nil {
		return noticed, err
	}
	return noticed, t.run("helm uninstall barnabas --wait && kubectl delete pvc --all", "")
}

// underLoad runs steps while a producer with the given properties file goes on. noticed is the producer's verdict.
func (t *tester) underLoad(properties string, steps []block) (noticed, err error) {
	producer := exec.Command(t.enter, "./load", "barnabas.default.svc.cluster.local:9092", properties)
	producer.Dir, producer.Stderr = t.dir, os.Stderr
	input, err := producer.StdinPipe()
	if err != nil {
		return nil, err
	}
	pipe, err := producer.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := producer.Start(); err != nil {
		return nil, err
	}
	output := bufio.NewReader(pipe)
	_, err = output.ReadString('\n') // it writes
	for i := 0; err == nil && i < len(steps); i++ {
		fmt.Fprintln(input, steps[i].heading)
		err = t.run(steps[i].script, t.now)
	}
	input.Close()
	io.Copy(os.Stdout, output)
	if noticed = producer.Wait(); noticed != nil {
		noticed = fmt.Errorf("the producer: %w", noticed)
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

// blocks returns the code blocks of a page that begin with the given words.
func blocks(page, info string) (list []block) {
	parts := strings.Split(page, "\n```"+info+"\n")
	heading := ""
	for i, part := range parts[1:] {
		if at := strings.LastIndex(parts[i], "\n##"); at >= 0 {
			heading, _, _ = strings.Cut(strings.TrimLeft(parts[i][at:], "\n# "), "\n")
		}
		script, _, _ := strings.Cut(part, "\n```")
		list = append(list, block{heading, script})
	}
	return list
}
