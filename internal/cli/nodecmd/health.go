package nodecmd

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/cli/strimzi/secrets"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/spf13/cobra"
)

// healthTimeout is below the timeout of the image's health check, so that the reason is printed.
const healthTimeout = 4 * time.Second

func healthCommand(s cli.Streams) *cobra.Command {
	var env bool
	cmd := &cobra.Command{
		Use: "health [server.properties]", Short: "check that the node on this machine is ready",
		Long: `
It asks /readyz of the administration port, and needs no login. If that port is off, it checks only that the first
listener accepts a connection. The exit code is 1 if the node is not ready. This is the health check of the image.`,
		Args: cli.ArgCount(0, 1),
		RunE: func(_ *cobra.Command, args []string) error {
			options := config.Options{File: optionalArg(args), MapEnvironment: env, Environ: os.Environ(), SecureListeners: true, Providers: secrets.Providers()}
			c, err := config.Load(options)
			if err == nil {
				err = checkReady(c.Broker().AdminListener, c.Broker().Listeners)
			}
			if err != nil {
				explainConfigError(s.Stderr, err)
				return cli.Exit(1)
			}
			_, err = fmt.Fprintln(s.Stdout, "ready")
			return err
		},
	}
	cmd.Flags().BoolVar(&env, "env", false, "take configuration keys from KAFKA_* variables, as start does")
	return cmd
}

// checkReady returns why the node with this administration port, which may be empty, and these listeners is not ready. Go dials
// this machine for a host that is empty or unspecified.
func checkReady(admin string, listeners []config.Listener) error {
	if admin == "" {
		if len(listeners) == 0 {
			return errors.New("the node has no listener")
		}
		conn, err := net.DialTimeout("tcp", net.JoinHostPort(listeners[0].Host, strconv.Itoa(listeners[0].Port)), healthTimeout)
		if err != nil {
			return err
		}
		return conn.Close()
	}
	host, port, err := net.SplitHostPort(admin)
	if err != nil {
		return err
	}
	client := http.Client{Timeout: healthTimeout, Transport: &http.Transport{DisableKeepAlives: true}} // and without a proxy
	resp, err := client.Get("http://" + net.JoinHostPort(cmp.Or(host, "127.0.0.1"), port) + "/readyz")
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		reason, _ := io.ReadAll(io.LimitReader(resp.Body, 1024))
		return fmt.Errorf("the node is not ready: %s", strings.TrimSpace(string(reason)))
	}
	return nil
}
