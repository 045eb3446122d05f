package cli_test

import (
	"bytes"
	"flag"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/config"
)

const clusterPage = "../../docs/guides/cluster.md"

// plan runs `barnabas cluster plan` and returns what it printed.
func plan(t *testing.T, code int, args ...string) string {
	t.Helper()
	return runOffline(t, code, append([]string{"cluster", "plan"}, args...)...)
}

// runOffline runs a command that asks no broker.
func runOffline(t *testing.T, code int, args ...string) string {
	t.Helper()
	var out bytes.Buffer
	got := cli.Run(args, cli.Streams{Stdout: &out, Stderr: &out, Getenv: func(string) string { return "" }})
	if got != code {
		t.Fatalf("%s: exit code %d, not %d\n%s", strings.Join(args, " "), got, code, out.String())
	}
	return out.String()
}

// The page on clusters shows the files of one machine whole: go test ./internal/cli -run PlannedFiles -update writes them.
func TestPlannedFilesAreThoseOfThePage(t *testing.T) {
	page, err := os.ReadFile(clusterPage)
	if err != nil {
		t.Fatal(err)
	}
	update := flag.Lookup("update").Value.String() == "true"
	parts := strings.Split(string(page), "```properties\n")
	if len(parts) != 3 {
		t.Fatalf("%d files are in docs/guides/cluster.md, not 2", len(parts)-1)
	}
	secrets := regexp.MustCompile(`(cluster\.secret=)\w+|((?:salt|saltedpassword)=")[^"]+`)
	for i, args := range [][]string{{"--secure"}, {"--secure=false"}} {
		dir := filepath.Join(t.TempDir(), "cluster")
		plan(t, 0, append(args, "--hosts", "kafka-1,kafka-2,kafka-3", "--out", dir)...)
		file, err := os.ReadFile(filepath.Join(dir, "kafka-1", "server.properties"))
		if err != nil {
			t.Fatal(err)
		}
		want := secrets.ReplaceAllString(string(file), "${1}${2}MAKE-YOUR-OWN")
		shown, rest, _ := strings.Cut(parts[i+1], "```")
		if shown != want && !update {
			t.Errorf("docs/guides/cluster.md shows\n%s\nand the command writes\n%s", shown, want)
		}
		parts[i+1] = want + "```" + rest
	}
	if update {
		if err := os.WriteFile(clusterPage, []byte(strings.Join(parts, "```properties\n")), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// Files of each size of cluster are valid configurations, and secrets are for their owner alone.
func TestPlanWritesValidConfigurations(t *testing.T) {
	for _, hosts := range []string{"a", "a,b", "a:9192,b:9292,c", "10.0.0.1,10.0.0.2,10.0.0.3,10.0.0.4,fd00::5", "a,b,c,d,e,f"} {
		for _, args := range [][]string{{"--secure=false"}, {"--secure"}} {
			dir := filepath.Join(t.TempDir(), "cluster")
			out := plan(t, 0, append(args, "--hosts", hosts, "--racks", hosts, "--out", dir)...)
			if warned := strings.Contains(out, "while one of two nodes is down"); warned != (hosts == "a,b") {
				t.Errorf("%s: warning of two nodes: %v", hosts, warned)
			}
			if warned := strings.Contains(out, "begins a new cluster on an empty disk"); warned != (hosts == "a") {
				t.Errorf("%s: warning of one controller: %v", hosts, warned)
			}
			files, err := filepath.Glob(dir + "/*/server.properties")
			if n := strings.Count(hosts, ",") + 1; err != nil || len(files) != n {
				t.Fatalf("%s: %d files (%v)", hosts, len(files), err)
			}
			for _, file := range files {
				c, notes, err := config.Check(config.Options{File: file, SecureListeners: true})
				if err != nil {
					t.Errorf("%s: %v", file, err)
					continue
				}
				if named := len(c.Broker().Metadata.Controllers); named != min(len(files), 5) {
					t.Errorf("%s names %d controllers", file, named)
				}
				for _, n := range notes {
					if n.Warn() {
						t.Errorf("%s: %s", file, n)
					}
				}
				if weak := c.Weaknesses(); args[0] == "--secure" && len(weak) > 0 {
					t.Errorf("%s: %v", file, weak)
				}
			}
			secret := regexp.MustCompile(`PRIVATE KEY|password=|cluster\.secret=`)
			err = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
				if err != nil || d.IsDir() {
					return err
				}
				data, err := os.ReadFile(path)
				if info, statErr := d.Info(); statErr == nil && secret.Match(data) && info.Mode().Perm() != 0o600 {
					t.Errorf("%s has mode %v", path, info.Mode())
				}
				return err
			})
			if err != nil {
				t.Error(err)
			}
		}
	}
}

// A later call adds machines with new ids and the same secret, and changes no file.
func TestPlanGrowsWithoutChangingFiles(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "cluster")
	plan(t, 0, "--hosts", "a:9192,b,c", "--secure", "--out", dir)
	before := contents(t, dir)
	out := plan(t, 0, "--hosts", "a,b,c,d", "--out", dir)
	for _, want := range []string{"kept " + dir + "/a", "wrote " + dir + "/d/server.properties", "--brokers 4", "cluster balance"} {
		if !strings.Contains(out, want) {
			t.Errorf("there is no %q in\n%s", want, out)
		}
	}
	after := contents(t, dir)
	for path, text := range before {
		if after[path] != text {
			t.Errorf("%s was changed", path)
		}
	}
	secret := regexp.MustCompile(`barnabas.cluster.secret=.*`)
	d := after[filepath.Join(dir, "d", "server.properties")]
	for _, want := range []string{"node.id=4\n", "voters=1@a:9193,2@b:9093,3@c:9093,4@d:9093\n",
		secret.FindString(before[filepath.Join(dir, "a", "server.properties")]), "security.profile=strict"} {
		if !strings.Contains(d, want) {
			t.Errorf("there is no %q in\n%s", want, d)
		}
	}
	if out := plan(t, 0, "--hosts", "a", "--out", dir); !strings.Contains(out, "BOOTSTRAP=a:9192,b:9092,c:9092,d:9092\n") ||
		strings.Contains(out, "topic create") {
		t.Errorf("the commands of a machine that is replaced:\n%s", out)
	}
	// A machine that was removed is no voter for later ones.
	if err := os.RemoveAll(filepath.Join(dir, "b")); err != nil {
		t.Fatal(err)
	}
	plan(t, 0, "--hosts", "e", "--out", dir)
	if e := contents(t, dir)[filepath.Join(dir, "e", "server.properties")]; !strings.Contains(e, "voters=1@a:9193,3@c:9093,4@d:9093,5@e:9093\n") {
		t.Errorf("e has\n%s", e)
	}
}

func TestPlanKeepsItsMode(t *testing.T) {
	for given, other := range map[string]string{"--secure=true": "--secure=false", "--secure=false": "--secure"} {
		dir := filepath.Join(t.TempDir(), "cluster")
		plan(t, 0, given, "--hosts", "a,b,c", "--out", dir)
		if out := plan(t, 1, other, "--hosts", "d", "--out", dir); !strings.Contains(out, "was planned with "+given) {
			t.Errorf("%s after %s: %s", other, given, out)
		}
		plan(t, 0, "--hosts", "d", "--out", dir)
		file := contents(t, dir)[filepath.Join(dir, "d", "server.properties")]
		if strings.Contains(file, "security.profile=strict") != (given == "--secure=true") {
			t.Errorf("after %s, a further node has\n%s", given, file)
		}
	}
}

// A running broker takes up a new certificate only if it has the same names.
func TestRenewedCertificateHasTheNamesOfThePlan(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "cluster")
	plan(t, 0, "--hosts", "kafka-1", "--secure", "--out", dir)
	page, err := os.ReadFile(clusterPage)
	if err != nil {
		t.Fatal(err)
	}
	renew := regexp.MustCompile(`barnabas (cert server .*)`).FindSubmatch(bytes.ReplaceAll(page, []byte("$n"), []byte("1")))
	if renew == nil {
		t.Fatal("docs/guides/cluster.md does not say how to renew a certificate")
	}
	runOffline(t, 0, strings.Fields(strings.ReplaceAll(string(renew[1]), "cluster/", dir+"/"))...)
	expiry := regexp.MustCompile(`"expires": .*`)
	before := expiry.ReplaceAllString(runOffline(t, 0, "cert", "show", dir+"/kafka-1/broker.pem", "-o", "json"), "")
	after := expiry.ReplaceAllString(runOffline(t, 0, "cert", "show", dir+"/certs/kafka-1.pem", "-o", "json"), "")
	if before != after {
		t.Errorf("the certificate of the plan is\n%s\nand the renewed one\n%s", before, after)
	}
}

func TestPlanRejections(t *testing.T) {
	dir := t.TempDir()
	for _, tt := range []struct {
		code      int
		args, out string
		want      string
	}{
		{2, "", "new", "--hosts is required"},
		{2, "--hosts a,A", "new", "is listed twice"},
		{2, "--hosts a;b", "new", "not a host name"},
		{2, "--hosts ../a", "new", "not a host name"},
		{2, "--hosts a:65534", "new", "the port must be from"},
		{2, "--hosts a,b --racks x", "new", "1 rack for 2 hosts"},
		{2, "--hosts a --log-dirs data", "new", "absolute"},
		{2, "--hosts a --zookeeper zk:2181/kafka", "new", "--zookeeper needs --secure"},
		{1, "--hosts a", "", "does not contain a plan"},
	} {
		if out := plan(t, tt.code, append(strings.Fields(tt.args), "--out", filepath.Join(dir, tt.out))...); !strings.Contains(out, tt.want) {
			t.Errorf("%s: %s", tt.args, out)
		}
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("%v is left behind (%v)", left, err)
	}
}

func contents(t *testing.T, dir string) map[string]string {
	t.Helper()
	texts := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		texts[path] = string(data)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return texts
}

func TestPlanLeavesThePortOfTheConsoleFree(t *testing.T) {
	if out := plan(t, 2, "--hosts", "kafka-1:9644", "--out", filepath.Join(t.TempDir(), "cluster")); !strings.Contains(out, "the console has port 9645") {
		t.Error(out)
	}
}

func TestPlanSaysThatTheConsoleHasNoLogin(t *testing.T) {
	for flag, want := range map[string]bool{"--secure=false": true, "--secure": false} {
		if out := plan(t, 0, flag, "--hosts", "a", "--out", filepath.Join(t.TempDir(), "cluster")); strings.Contains(out, "no login") != want {
			t.Error(out)
		}
	}
}

func TestPlanWarnsOfANodeWithoutARack(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "cluster")
	if out := plan(t, 0, "--secure=false", "--out", dir, "--hosts", "a,b,c", "--racks", "x,y,z"); strings.Contains(out, "warning") {
		t.Error(out)
	}
	if out := plan(t, 0, "--out", dir, "--hosts", "d"); !strings.Contains(out, "warning: some nodes have a rack, but not d:9092,") {
		t.Error(out)
	}
}

func TestPlanCompressesBetweenRacksUnlessItIsStrict(t *testing.T) {
	for args, want := range map[string]bool{"--secure=false": false, "--racks x,y,z --secure=false": true, "--racks x,y,z --secure": false} {
		dir := filepath.Join(t.TempDir(), "cluster")
		plan(t, 0, append(strings.Fields(args), "--out", dir, "--hosts", "a,b,c")...)
		text, err := os.ReadFile(filepath.Join(dir, "a", "server.properties"))
		if err != nil || strings.Contains(string(text), "\nbarnabas.replica.stream.compression.enable=true\n") != want {
			t.Errorf("%q: %v\n%s", args, err, text)
		}
		if strings.Contains(string(text), "RackAwareReplicaSelector\n") != strings.Contains(args, "--racks") {
			t.Errorf("%q: the selector does not follow the racks:\n%s", args, text)
		}
	}
}

func TestPlanRejectsACorrection(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "cluster")
	plan(t, 0, "--secure=false", "--out", dir, "--hosts", "a,b,typo", "--racks", "x,y,z")
	before := contents(t, dir)
	for args, want := range map[string]string{
		"--hosts a,b,c":                     "it has typo, which --hosts leaves out",
		"--hosts a:9192,b,typo":             "a has port 9092",
		"--hosts a,b,typo --racks x,y,w":    `typo has rack "z"`,
		"--hosts a,b,typo --log-dirs /data": "a has log.dirs=/var/lib/barnabas",
	} {
		if out := plan(t, 1, append(strings.Fields(args), "--out", dir)...); !strings.Contains(out, want) {
			t.Errorf("%s: %s", args, out)
		}
	}
	if !maps.Equal(before, contents(t, dir)) {
		t.Error("a rejected command has changed files")
	}
}

// Nodes with loopback addresses share one machine, so they cannot use the paths and the service of the package.
func TestPlanForLoopbackAddressesRunsInItsDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "cluster")
	for _, hosts := range []string{"127.0.0.1,127.0.0.2,127.0.0.3", "127.0.0.4"} {
		out := plan(t, 0, "--secure", "--hosts", hosts, "--out", dir)
		node := filepath.Join(dir, hosts[strings.LastIndex(hosts, ",")+1:])
		if strings.Contains(out, "sudo") || !strings.Contains(out, "barnabas start "+node+"/server.properties") {
			t.Errorf("the steps for %s are\n%s", hosts, out)
		}
		file := contents(t, dir)[filepath.Join(node, "server.properties")]
		if !strings.Contains(file, "log.dirs="+node+"/data\n") || strings.Contains(file, "/etc/") {
			t.Errorf("the file of %s is\n%s", hosts, file)
		}
	}
	if out := plan(t, 0, "--secure", "--hosts", "127.0.0.1", "--out", dir+"-alone"); !strings.Contains(out, "systemctl") {
		t.Errorf("a single node is not planned as a service:\n%s", out)
	}
}

func TestSecurePlansHaveAChainedAuditLog(t *testing.T) {
	for _, runs := range [][]string{{"a"}, {"a,b,c", "d"}} {
		dir := filepath.Join(t.TempDir(), "cluster")
		for _, hosts := range runs {
			plan(t, 0, "--secure", "--hosts", hosts, "--out", dir)
		}
		key, _ := os.ReadFile(filepath.Join(dir, "audit.key"))
		for host := range strings.SplitSeq(strings.Join(runs, ","), ",") {
			c, _, err := config.Check(config.Options{File: filepath.Join(dir, host, "server.properties"), SecureListeners: true})
			if err != nil {
				t.Fatal(err)
			}
			own, _ := os.ReadFile(filepath.Join(dir, host, "audit.key"))
			creates, _ := c.Value("auto.create.topics.enable")
			if a := c.Broker().Audit; !a.HasDefaultFile || a.KeyFile != "/etc/barnabas/audit.key" || len(key) == 0 || !bytes.Equal(own, key) || creates != "false" {
				t.Errorf("%s of %v: %+v, a key of %d bytes, auto.create.topics.enable=%s", host, runs, a, len(own), creates)
			}
		}
	}
}

// A fourth voter in one of three racks would let the loss of that rack stop the quorum.
func TestPlannedQuorumSurvivesTheLossOfARack(t *testing.T) {
	for _, tt := range []struct {
		steps  []string // the hosts of each call; the letter is the rack
		voters string
	}{
		{[]string{"a1,b1,c1", "a2"}, "a1,b1,c1"},
		{[]string{"a1,b1,c1", "a2,a3"}, "a1,b1,c1"},
		{[]string{"a1,b1,c1", "a2,b2,c2"}, "a1,b1,c1,a2,b2"},
		{[]string{"a1,b1,c1", "d1"}, "a1,b1,c1,d1"},
		{[]string{"a1,a2,b1,c1"}, "a1,b1,c1"},
		{[]string{"a1,a2,a3,b1,b2,b3,c1,c2,c3"}, "a1,a2,b1,b2,c1"},
		{[]string{"a1,a2,b1", "b2"}, "a1,a2,b1,b2"}, // no quorum survives with two racks
	} {
		dir := filepath.Join(t.TempDir(), "cluster")
		for _, hosts := range tt.steps {
			plan(t, 0, "--secure=false", "--hosts", hosts, "--racks", regexp.MustCompile(`\d`).ReplaceAllString(hosts, ""), "--out", dir)
		}
		files, hosts := contents(t, dir), strings.Split(strings.Join(tt.steps, ","), ",")
		var voters, entries []string
		for i, host := range hosts {
			if strings.Contains(files[filepath.Join(dir, host, "server.properties")], "process.roles=broker,controller\n") {
				voters, entries = append(voters, host), append(entries, strconv.Itoa(i+1)+"@"+host+":9093")
			}
		}
		last := files[filepath.Join(dir, hosts[len(hosts)-1], "server.properties")]
		if got := strings.Join(voters, ","); got != tt.voters || !strings.Contains(last, "voters="+strings.Join(entries, ",")+"\n") {
			t.Errorf("%v: the voters are %s, want %s; the last host has\n%s", tt.steps, got, tt.voters, last)
		}
	}
}
