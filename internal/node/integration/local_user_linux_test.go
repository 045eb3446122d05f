package integration

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/base/localuser"
	"github.com/barnabas-broker/barnabas/internal/base/platform"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/node/extensions"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// socketsOf opens connections that belong to a user. Only root can name another user than its own.
type socketsOf int

func (uid socketsOf) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	d := net.Dialer{Control: func(_, _ string, socket syscall.RawConn) (err error) {
		socket.Control(func(fd uintptr) { err = syscall.Fchown(int(fd), int(uid), -1) })
		return err
	}}
	return d.DialContext(ctx, network, address)
}

func (socketsOf) Listen(context.Context, string, string) (net.Listener, error) {
	return nil, errors.ErrUnsupported
}

func TestLocalBrokerServesOnlyItsUserAndRootOnAllListeners(t *testing.T) {
	t.Parallel()
	if !platform.TellsPeerUser() {
		t.Skip("the system does not tell the user of a connection")
	}
	me := os.Geteuid()
	isServed := map[int]map[socketsOf]bool{me: {socketsOf(me): true}, me + 1: {socketsOf(me): false}} // by the users of the node and the client
	if me == 0 {
		isServed = map[int]map[socketsOf]bool{22001: {22001: true, 0: true, 22002: false}, 0: {22002: true}}
	}
	for owner, clients := range isServed {
		adminPort, logFile := peers.HoldAddress(t), orPanic(os.Create(filepath.Join(t.TempDir(), "log")))
		defer logFile.Close()
		c := orPanic(config.Load(config.Options{Geteuid: func() int { return owner }, DefaultDataDir: t.TempDir(),
			Defaults: map[string]string{"listeners": "PLAINTEXT://localhost:0"},
			Overrides: []string{"barnabas.admin.listener=" + adminPort, "barnabas.console.listener=HTTP://127.0.0.1:0",
				"barnabas.http.listeners=HTTP://127.0.0.1:0", "barnabas.metrics.listener=HTTP://127.0.0.1:0"}}))
		n := orPanic(node.Open(t.Context(), node.Options{Config: c, NoSync: true, Extensions: extensions.All{}, Logger: slog.New(slog.NewTextHandler(logFile, nil))}))
		defer n.Close(context.Background())
		address := n.Broker().Listeners()[0].Address
		urls := []string{adminPort + "/metrics", n.HTTPAddress(config.ConsoleListener), n.HTTPAddress("HTTP") + "/topics",
			n.HTTPAddress(config.MetricsListener) + "/metrics"}
		for user, want := range clients {
			what := fmt.Sprintf("the node of %d, for the user %d", owner, user)
			client := orPanic(kgo.NewClient(kgo.SeedBrokers(address), kgo.Dialer(user.DialContext)))
			err := client.Ping(t.Context())
			client.Close()
			if (want && err != nil) || (!want && !errors.Is(err, kerr.ClusterAuthorizationFailed)) {
				t.Errorf("%s: %v", what, err)
			}
			var out strings.Builder
			code := cli.Run([]string{"topic", "list", "-b", address},
				cli.Streams{Stdout: &out, Stderr: &out, Getenv: func(string) string { return "" }, Network: user})
			if (code == 0) != want || strings.Contains(out.String(), localuser.Advice) == want {
				t.Errorf("%s: the command ends with %d: %s", what, code, out.String())
			}
			browser := http.Client{Transport: &http.Transport{DialContext: user.DialContext, DisableKeepAlives: true}}
			for _, url := range urls {
				response := orPanic(browser.Get("http://" + url))
				body := string(orPanic(io.ReadAll(response.Body)))
				response.Body.Close()
				if (response.StatusCode == http.StatusForbidden) == want || strings.Contains(body, localuser.Advice) == want {
					t.Errorf("%s: %s has the status %d: %.200s", what, url, response.StatusCode, body)
				}
			}
			if logged := string(orPanic(os.ReadFile(logFile.Name()))); !want && !strings.Contains(logged, localuser.Advice) {
				t.Errorf("%s: the log lacks the advice:\n%s", what, logged)
			}
		}
	}
}
