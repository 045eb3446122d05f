package integration

import (
	"context"
	"encoding/base64"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/node/extensions"
)

func TestWildcardACLsDoNotOpenTheAuditLog(t *testing.T) {
	t.Parallel()
	c := startLoginCluster(t, 1, "", "barnabas.audit.topic=audit")
	c.createUser("carol")
	c.want(0, "acl create --allow-principal User:* --consumer --topic * --group *")
	c.want(0, "acl create --allow-principal User:carol --operation Describe --operation DescribeConfigs --cluster")
	for name, command := range map[string]string{"__barnabas_audit": "audit search", "audit": "consume audit --from-beginning --max 1"} {
		if code, out, errs := c.runAs("carol", "", command); code != 1 || out != "" {
			t.Errorf("%s with ACLs for *: %d, %s%s", command, code, out, errs)
		}
		c.want(0, "acl create --allow-principal User:carol --operation Read --topic "+name)
		if _, out, errs := c.runAs("carol", "", command); out == "" {
			t.Errorf("%s with an ACL for %s: %s", command, name, errs)
		}
	}
	if _, out, errs := c.runAs("admin", "", "acl lint"); strings.Contains(out, "shadowed") {
		t.Errorf("the needed ACLs count as useless:\n%s%s", out, errs)
	}
}

func TestNameOfNoAccountIsInNoLogButIsFound(t *testing.T) {
	t.Parallel()
	c := newLoginCluster(t, 1, "", "barnabas.http.listeners=HTTP://127.0.0.1:0")
	logFile := orPanic(os.Create(filepath.Join(t.TempDir(), "log")))
	defer logFile.Close()
	settings := slices.Concat(c.settings, []string{"node.id=1", "log.dirs=" + c.dirs[0], "process.roles=broker,controller",
		"listeners=SASL_PLAINTEXT://" + c.addresses[0] + ",CONTROLLER://" + c.voter})
	start := func() {
		c.nodes[0] = orPanic(node.Open(t.Context(), node.Options{Config: orPanic(config.Load(config.Options{SecureListeners: true, Overrides: settings})),
			NoSync: true, Extensions: extensions.All{}, Logger: slog.New(slog.NewTextHandler(logFile, &slog.HandlerOptions{Level: slog.LevelDebug}))}))
		c.await(`(?m)^ *1 `, "cluster brokers")
	}
	start()
	c.createUser("carl")

	// Each name that may be a password has this word.
	const secret = "s3cret"
	for _, login := range []sasl.Mechanism{
		plain.Auth{User: secret + "-plain", Pass: "admin"}.AsMechanism(),
		scram.Auth{User: secret + `-"scram"<ä>`, Pass: "carl"}.AsSha256Mechanism(),
		scram.Auth{User: secret + "-token", Pass: "id", IsToken: true}.AsSha256Mechanism(),
		scram.Auth{User: secret + "-other", Zid: secret + "-id", Pass: "carl"}.AsSha256Mechanism(),
		plain.Auth{User: "admin", Zid: secret + "-id", Pass: "admin"}.AsMechanism(),
		scram.Auth{User: "carl", Pass: "wrong"}.AsSha256Mechanism(),
	} {
		client := orPanic(kgo.NewClient(kgo.SeedBrokers(c.addresses[0]), kgo.SASL(login)))
		if client.Ping(t.Context()) == nil {
			t.Errorf("a wrong login with %s succeeds", login.Name())
		}
		client.Close()
	}
	request := orPanic(http.NewRequestWithContext(context.Background(), http.MethodGet, "http://"+c.nodes[0].HTTPAddress("HTTP")+"/topics", nil))
	request.Header.Set("Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(secret+"-http:admin")))
	orPanic(http.DefaultClient.Do(request)).Body.Close()

	c.want(0, "audit search --outcome failed", "tried=hidden:", "tried=User:carl", "tried=User:admin", "!"+secret)
	c.stop(1)
	start() // the key outlasts the run
	path := filepath.Join(c.dirs[0], audit.DefaultName)
	for _, name := range []string{secret + "-plain", secret + `-"scram"<ä>`, secret + "-other", secret + "-http"} {
		for _, source := range []string{"", path} {
			c.want(0, "audit search --principal "+name+" "+source, "authentication failed .* tried=User:"+name, "!hidden:", "!carl")
		}
	}
	c.want(0, "audit search --principal User:"+secret, "!failed")
	c.stop(1)
	for _, file := range []string{path, logFile.Name()} {
		for line := range strings.Lines(string(orPanic(os.ReadFile(file)))) {
			if strings.Contains(line, secret) {
				t.Errorf("%s has %s", file, line)
			}
		}
	}

	// Without the key, an empty result does not prove that there was no such login.
	copied := filepath.Join(t.TempDir(), "copy.jsonl")
	if err := os.WriteFile(copied, orPanic(os.ReadFile(path)), 0o600); err != nil {
		t.Fatal(err)
	}
	c.want(4, "audit search --principal "+secret+"-plain "+copied, "failed logins have hidden names", "!tried=")
	c.want(0, "audit search --principal carl --kind administration "+copied, "User:carl")
}
