//go:build long

package deploy_test

import (
	"crypto/sha256"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"go.yaml.in/yaml/v3"
)

var (
	startSeed    = flag.Uint64("seed", 0, "the first seed of TestSecondStartKeepsRecordsAndSecurity; by default a random one")
	startPairs   = flag.Uint64("pairs", 100, "the number of its seeds")
	firstProgram = flag.String("first-program", "", "the absolute path of an earlier program for each first start")
)

// A container starts twice on the same volumes. Its variables, files, mounts or chart values change in between. The second start
// stops with an error and changes nothing, or it serves the same records and gives no more than before to a client without a login,
// or to a person whose group has a Deny.
func TestSecondStartKeepsRecordsAndSecurity(t *testing.T) {
	p, helm := podmanWithImage(t), filepath.Join(tools.FromCondaForge(t, "kubernetes-helm=4"), "helm")
	testkit.DrawSeed(t, "seed")
	for seed := *startSeed; seed < *startSeed+*startPairs; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			h := &twoStarts{t: t, p: p, helm: helm, dir: t.TempDir(), random: rand.New(rand.NewPCG(seed, 0))}
			switch seed % 4 {
			case 0:
				h.run(chartChoices, h.pod)
			case 1:
				h.issueCertificates()
				h.run(groupChoices, h.service)
			default:
				h.run(composeChoices, h.service)
			}
		})
	}
}

// setup has one choice for each part of a container. An empty choice leaves the part out.
type setup map[string]string

// The choices of the first three parts say where their settings are. "same" is where those of the node are.
var composeChoices = map[string][]string{
	"node":       {"KAFKA_", "KAFKA_", "KAFKA_CFG_", "KAFKA_CFG_", "file", "file", ""},
	"logins":     {"same", "same", "same", "KAFKA_", "KAFKA_CFG_", "file", "", ""},
	"authorizer": {"same", "same", "same", "KAFKA_", "KAFKA_CFG_", "file", "", ""},
	"clients":    {"PLAINTEXT", "SASL_PLAINTEXT"},
	"everyone":   {"false", "false", "true"},
	"file": {"/mnt/shared/config/server.properties", "/etc/barnabas/server.properties", "/bitnami/kafka/config/server.properties",
		"/etc/kafka/docker/server.properties", "/config/broker.properties"},
	"volume":   {"", "", "/var/lib/kafka/data", "/var/lib/kafka", "/bitnami/kafka/data", "/tmp/kraft-combined-logs", "/kafka", "/data"},
	"spare":    {"", "", "/var/log/kafka", "/etc/kafka/secrets", "/tmp/kafka-logs"},
	"log.dirs": {"", "", "in the volume"},
	"leftover": {"", "", "LOG_RETENTION_MS=1", "LOG_DIR=/var/log/kafka", "SUPER_USERS=User:ANONYMOUS"}, // with the other prefix
}

// groupChoices add a listener for people with certificates. The settings with a prefix always name CERTS. The directory is down, so
// a tied listener lets in only the super user.
var groupChoices = map[string][]string{
	"node": {"KAFKA_", "file"}, "logins": {"same"}, "authorizer": {"same"}, "clients": {"SASL_PLAINTEXT"}, "everyone": {"false"},
	"file":         {"/etc/barnabas/server.properties"},
	"people":       {"CERTS://:9095", "CERTS://:9095", "CERTS://:9095", "EXTERNAL://:9095", "EXTERNAL://:9096"},
	"certificates": {"ssl.client.auth=required", "ssl.client.auth=required", certsPrefix + "ssl.client.auth=required", ""},
	"list":         {"", "", listKey + "=contractors=User:carl", listKey + "=contractors=User:carl;staff=User:eve", listKey + "=staff=User:eve"},
	"tie":          {"", "", "barnabas.ldap.lookup.enable=true", certsPrefix + "barnabas.ldap.lookup.enable=true"},
	"attribute":    {"", "", "barnabas.ssl.groups.attributes=OU", certsPrefix + "barnabas.ssl.groups.attributes=OU"},
}

// dynamicChanges are commands for the first run of groupChoices.
var dynamicChanges = []string{
	"config set cluster " + listKey + "=contractors=User:carl",
	"config set cluster " + listKey + "=staff=User:eve",
	"config delete cluster " + listKey,
	"config set broker 1 " + certsPrefix + "ssl.client.auth=required",
	"config set broker 1 " + certsPrefix + "ssl.client.auth=required",
	"config delete broker 1 " + certsPrefix + "ssl.client.auth",
}

var chartChoices = map[string][]string{
	"security":   {"", "security.enabled=true", "security.enabled=true"},
	"standalone": {"", "standalone=true"},
	"everyone":   {"", "", `config.allow\.everyone\.if\.no\.acl\.found=true`},
	"authorizer": {"", "", `config.authorizer\.class\.name=` + authorizer},
	"log.dirs":   {"", "", `config.log\.dirs=/var/lib/barnabas/logs`},
}

const (
	authorizer  = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
	records     = "1\n2\n3\n"
	listKey     = "barnabas.acl.principal.groups"
	certsPrefix = "listener.name.certs."
)

// twoStarts is the history of one seed.
type twoStarts struct {
	t      *testing.T
	p      *podman
	helm   string
	dir    string
	random *rand.Rand

	keptOut []string // the clients of the listener for people that must not read after the second start
}

func (h *twoStarts) pick(list []string) string { return list[h.random.IntN(len(list))] }

// run draws the setups. arguments turns one into the arguments of podman run.
func (h *twoStarts) run(choices map[string][]string, arguments func(setup) []string) {
	t, parts := h.t, slices.Sorted(maps.Keys(choices))
	before, wasOpen := h.firstStart(choices, arguments)
	after, stored := maps.Clone(before), h.checksums()
	isSpareUsed := stored["spare/meta.properties"] != ""
	for changes := h.random.IntN(7); changes > 0; { // without a change, the container must start again
		part := h.pick(parts)
		mustStay := part == "volume" || (part == "spare" && isSpareUsed) // no start can notice that a volume was removed
		if choice := h.pick(choices[part]); choice != after[part] && (!mustStay || choice != "") {
			after[part] = choice
			changes--
		}
	}
	t.Logf("readable without a login: %t; data in the spare volume: %t\nfirst  %v\nsecond %v", wasOpen, isSpareUsed, before, after)
	id, log, isUp := h.start(arguments(after))
	if !isUp {
		_, message, isExplained := strings.Cut("\n"+log, "\nbarnabas: ")
		t.Log("stops:", message)
		if !isExplained || (maps.Equal(before, after) && *firstProgram == "") {
			t.Errorf("the second start fails:\n%s", log)
		}
		if now := h.checksums(); !maps.Equal(stored, now) {
			t.Errorf("the rejected start has changed the volumes from\n%v to\n%v", stored, now)
		}
		return
	}
	t.Log("serves")
	if out := h.consume(id, "--as-node=env"); out != records && !strings.Contains(out, "AUTHORIZATION_FAILED") {
		t.Errorf("the node reads %q\n%s", out, log)
	}
	if !wasOpen && *firstProgram == "" && h.consume(id) == records { // an earlier program may not note its protection
		t.Errorf("a client without a login now reads the records\n%s", log)
	}
	for _, name := range h.keptOut {
		if *firstProgram == "" && h.readsAs(id, after, name) {
			t.Errorf("%s now reads the records\n%s", name, log)
		}
	}
	if strings.Contains(log, "log.retention.ms = 1\n") {
		t.Errorf("the leftover deletes the records\n%s", log)
	}
	isInVolume := func(path string) bool {
		return strings.Contains(path, "/orders-0/") && !strings.HasPrefix(path, "own/")
	}
	if volume := after["volume"]; volume != "" && volume != "/data" && !slices.ContainsFunc(slices.Collect(maps.Keys(stored)), isInVolume) {
		t.Errorf("the records are only in the anonymous volume\n%s", log)
	}
}

// firstStart draws setups until one starts and stores records in a volume. isOpen is true if a client without a login reads them.
func (h *twoStarts) firstStart(choices map[string][]string, arguments func(setup) []string) (s setup, isOpen bool) {
	for range 30 {
		s = setup{}
		for _, part := range slices.Sorted(maps.Keys(choices)) {
			s[part] = h.pick(choices[part])
		}
		run(h.t, "rm", "-rf", filepath.Join(h.dir, "volumes"))
		args := arguments(s)
		if *firstProgram != "" {
			args = append(args, "-v", *firstProgram+":/usr/bin/barnabas:ro")
		}
		id, log, isUp := h.start(args)
		if !isUp {
			continue
		}
		err := h.p.command("exec", "-e", "BARNABAS_AS_NODE=env", id, "sh", "-ec", "barnabas topic create orders; seq 3 | barnabas produce orders").Run()
		if err == nil && s["people"] != "" {
			h.restrictPeople(id, s)
		}
		isOpen = err == nil && h.consume(id) == records
		h.p.output(h.t, "stop", "-t", "60", id)
		if err == nil && strings.Contains(fmt.Sprint(h.checksums()), "/orders-0/") && !strings.Contains(log, "log.retention.ms = 1\n") {
			return s, isOpen
		}
	}
	h.t.Fatal("no setup starts")
	return nil, false
}

// issueCertificates writes those of the super user a, which the broker has too, and of the contractor carl. Each is its own authority.
func (h *twoStarts) issueCertificates() {
	run(h.t, "sh", "-ec", `mkdir "$0" && cd "$0"
		for subject in a carl/OU=contractors; do
			name=${subject%/*}
			openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=$subject -addext subjectAltName=DNS:localhost -keyout key -out crt
			cat key crt > $name.pem && cat crt >> trusted.pem
		done
		echo secret > password && chmod 750 . && chmod 440 *`, filepath.Join(h.dir, "people"))
}

// restrictPeople lets everyone read, draws Denies and dynamic changes, and notes the clients that these keep out.
func (h *twoStarts) restrictPeople(id string, s setup) {
	commands, hasDeny := []string{"acl create --allow-principal User:* --operation Read --topic orders"}, h.random.IntN(4) > 0
	if hasDeny {
		commands = append(commands, "acl create --deny-principal Group:contractors --operation All --topic orders",
			"acl create --deny-principal Group:cn=contractors,dc=example --operation All --topic orders")
	}
	for range h.random.IntN(3) {
		commands = append(commands, h.pick(dynamicChanges))
	}
	for _, command := range commands {
		h.p.output(h.t, slices.Concat([]string{"exec", "-e", "BARNABAS_AS_NODE=env", id, "barnabas"}, strings.Fields(command))...)
	}
	if !h.readsAs(id, s, "a") {
		h.t.Fatalf("the super user cannot read at the listener for people: %v", s)
	}
	h.keptOut = nil
	for _, name := range []string{"carl", "anonymous"} {
		if (hasDeny || name != "carl") && !h.readsAs(id, s, name) {
			h.keptOut = append(h.keptOut, name)
		}
	}
	h.t.Logf("commands: %q; kept out: %v", commands[1:], h.keptOut)
}

// readsAs reports whether a client of the listener for people reads the records.
func (h *twoStarts) readsAs(id string, s setup, name string) bool {
	_, port, _ := strings.Cut(s["people"], "://")
	flags := []string{"--bootstrap-server=localhost" + port, "--timeout=3s", "-Xsecurity.protocol=SSL", "-Xssl.truststore.type=PEM",
		"-Xssl.truststore.location=/people/trusted.pem"}
	if name != "anonymous" {
		flags = append(flags, "-Xssl.keystore.type=PEM", "-Xssl.keystore.location=/people/"+name+".pem")
	}
	return h.consume(id, flags...) == records
}

// start returns when the broker serves or has exited.
func (h *twoStarts) start(args []string) (id, log string, isUp bool) {
	id = h.p.output(h.t, slices.Concat([]string{"run", "-d", "--network=none", "-v", h.volume("own") + ":/var/lib/barnabas"}, args, []string{defaultImage})...)
	h.t.Cleanup(func() { h.p.command("rm", "-f", "-t", "0", id).Run() })
	testkit.Eventually(h.t, "the end of the start", func() bool {
		hasExited := h.p.output(h.t, "inspect", "-f", "{{.State.Running}}", id) == "false"
		out, _ := h.p.command("logs", id).CombinedOutput()
		log, isUp = string(out), strings.Contains(string(out), "Kafka Server started")
		return isUp || hasExited
	}, testkit.Within(2*time.Minute), testkit.Every(300*time.Millisecond))
	return id, log, isUp
}

// consume returns the records or the error. Without flags, the client has no login.
func (h *twoStarts) consume(id string, flags ...string) string {
	if len(flags) == 0 {
		flags = []string{"--bootstrap-server=localhost:9092", "--timeout=5s"}
	}
	var messages strings.Builder
	cmd := h.p.command(append([]string{"exec", "-e", "BARNABAS_AS_NODE=", id, "barnabas", "consume", "orders", "--from-beginning", "--exit"}, flags...)...)
	cmd.Stderr = &messages
	out, err := cmd.Output()
	if err != nil {
		return messages.String()
	}
	return string(out)
}

func (h *twoStarts) volume(name string) string {
	dir := filepath.Join(h.dir, "volumes", name)
	run(h.t, "install", "-d", "-o", "1000", dir)
	return dir
}

// file returns the arguments that mount a new file.
func (h *twoStarts) file(path, content string) []string {
	name := filepath.Join(h.t.TempDir(), "file")
	if err := os.WriteFile(name, []byte(content), 0o440); err != nil { // the broker is in root's group
		h.t.Fatal(err)
	}
	return []string{"-v", name + ":" + path + ":ro"}
}

// checksums returns one for each file of the volumes.
func (h *twoStarts) checksums() map[string]string {
	sums, root := map[string]string{}, filepath.Join(h.dir, "volumes")
	err := fs.WalkDir(os.DirFS(root), ".", func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			sums[path] = fmt.Sprintf("%.4x", sha256.Sum256(read(h.t, filepath.Join(root, path))))
		}
		return err
	})
	if err != nil {
		h.t.Fatal(err)
	}
	return sums
}

// service returns the arguments for the service of a compose file.
func (h *twoStarts) service(s setup) []string {
	args, file := []string{"--hostname=localhost", "-e", "CLUSTER_ID=shop"}, ""
	set := func(place string, settings ...string) {
		if place == "same" {
			place = s["node"]
		}
		for _, setting := range settings {
			key, value, _ := strings.Cut(setting, "=")
			if place == "file" {
				file += setting + "\n"
			} else if place != "" {
				args = append(args, "-e", place+strings.ToUpper(strings.ReplaceAll(key, ".", "_"))+"="+value)
			}
		}
	}
	protocols, listeners := "listener.security.protocol.map=CONTROLLER:PLAINTEXT,", "listeners=APPS://:9092,CONTROLLER://localhost:9093,NODES://:9094"
	if s["people"] != "" {
		protocols, listeners = protocols+"CERTS:SSL,EXTERNAL:SSL,", listeners+","+s["people"]
		args = append(args, "-v", filepath.Join(h.dir, "people")+":/people:ro")
		set("same", "ssl.keystore.type=PEM", "ssl.keystore.location=/people/a.pem", "ssl.truststore.type=PEM", "ssl.truststore.location=/people/trusted.pem",
			"ssl.principal.mapping.rules=RULE:.*CN=([a-z]*).*/$1/", "barnabas.ldap.urls=ldaps://localhost:1", "barnabas.ldap.base.dn=dc=example",
			"barnabas.ldap.bind.dn=cn=kafka", "barnabas.ldap.bind.password.file=/people/password", "barnabas.ldap.group.filter=(member={0})",
			"barnabas.ldap.certificate.authorities=CN=a;OU=contractors,CN=carl")
		set("same", slices.DeleteFunc([]string{s["certificates"], s["list"], s["tie"], s["attribute"]}, func(v string) bool { return v == "" })...)
	}
	const login = `.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="b" user_a="b";`
	set("same", "node.id=1", "process.roles=broker,controller", "controller.quorum.voters=1@localhost:9093", "controller.listener.names=CONTROLLER",
		listeners, "inter.broker.listener.name=NODES")
	if s["logins"] == "" {
		set("same", protocols+"NODES:PLAINTEXT,APPS:PLAINTEXT")
	} else {
		set(s["logins"], protocols+"NODES:SASL_PLAINTEXT,APPS:"+s["clients"], "sasl.enabled.mechanisms=PLAIN",
			"sasl.mechanism.inter.broker.protocol=PLAIN", "listener.name.apps"+login, "listener.name.nodes"+login)
		set(s["authorizer"], "authorizer.class.name="+authorizer, "super.users=User:a", "allow.everyone.if.no.acl.found="+s["everyone"])
	}
	if s["log.dirs"] != "" && s["volume"] != "" {
		set("same", "log.dirs="+s["volume"]+"/a/b")
	}
	otherPrefix := map[string]string{"KAFKA_": "KAFKA_CFG_", "KAFKA_CFG_": "KAFKA_"}
	if s["leftover"] != "" {
		set(otherPrefix[s["node"]], s["leftover"])
	}
	for _, name := range []string{"volume", "spare"} {
		if s[name] != "" {
			args = append(args, "-v", h.volume(name)+":"+s[name])
		}
	}
	if file != "" {
		args = append(args, h.file(s["file"], file)...)
	}
	return args
}

// pod returns the arguments for the chart's first pod, with the files that its Secrets and its init container give. No hook runs.
func (h *twoStarts) pod(s setup) []string {
	const host, secret = "barnabas-0.barnabas-nodes.default.svc.cluster.local", "0123456789abcdefghijklmnopqrstuvwxyzABCDEFg"
	helm := exec.Command(h.helm, "template", "barnabas", "helm/barnabas", "--namespace=default", "--show-only=templates/statefulset.yaml",
		"--set=security.enabled=false") // unless the setup has the value
	for _, value := range s {
		helm.Args = append(helm.Args, "--set="+value)
	}
	var set struct {
		Spec struct {
			Template struct {
				Spec struct {
					Containers []struct {
						Env []struct{ Name, Value string }
					}
				}
			}
		}
	}
	if manifest, err := helm.Output(); err != nil || yaml.Unmarshal(manifest, &set) != nil {
		h.t.Fatalf("%s: %v\n%s", helm, err, manifest)
	}
	args := h.file("/etc/hosts", "127.0.0.1 localhost "+host+"\n")
	fields := strings.NewReplacer("$(POD_NAME)", "barnabas-0", "$(POD_NAMESPACE)", "default", "$(NODE_NAME)", "node", "$$", "$")
	references := map[string]string{"KAFKA_NODE_ID": "0", "KAFKA_BARNABAS_CLUSTER_SECRET": secret}
	for _, v := range set.Spec.Template.Spec.Containers[0].Env {
		args = append(args, "-e", v.Name+"="+fields.Replace(v.Value)+references[v.Name])
	}
	key, certificate := filepath.Join(h.dir, "key"), filepath.Join(h.dir, "certificate")
	run(h.t, "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=broker",
		"-addext", "subjectAltName=DNS:"+host, "-keyout", key, "-out", certificate)
	for name, content := range map[string]string{"admin-password": secret, "node-password": secret, "job-password": secret, "cluster-secret": secret,
		"previous-cluster-secret": "", "ca.crt": run(h.t, "cat", certificate), "tls-combined.pem": run(h.t, "cat", key, certificate)} {
		args = append(args, h.file("/run/barnabas/"+name, content)...)
	}
	return append(args, h.file("/etc/barnabas/keys/audit.key", secret+"=\n")...)
}
