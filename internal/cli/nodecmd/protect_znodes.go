package nodecmd

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/base/properties"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/zkstore"
	"github.com/spf13/cobra"
)

const (
	ignoreOfflineFlag  = "ignore-offline-brokers"
	ignoreOfflineUsage = "go on although brokers are offline; one with another identity cannot start afterwards"
)

func protectZnodesCommand(s cli.Streams) *cobra.Command {
	var f configFlags
	var o zkstore.ProtectOptions
	var execute bool
	cmd := &cobra.Command{
		Use: "protect-znodes [server.properties]", Short: "let only the brokers change the cluster's znodes in ZooKeeper",
		Long: `
Run it with the configuration and the KAFKA_OPTS of a broker, when all brokers run with zookeeper.set.acl=true. It
replaces the ACL of each znode except /consumers. It changes nothing unless ZooKeeper knows all brokers and this command
by one identity. Clients continue. If the command is interrupted, run it again.`,
		Args:        cli.ArgCount(0, 1),
		Annotations: map[string]string{cli.ParentCommand: "security"},
		RunE: func(_ *cobra.Command, args []string) error {
			o.DryRun = !execute
			return protectZnodes(f.options(args), o, s.Stdout)
		},
	}
	f.addTo(cmd.Flags())
	cmd.Flags().BoolVar(&o.IgnoreOffline, ignoreOfflineFlag, false, ignoreOfflineUsage)
	cmd.Flags().BoolVar(&o.Remove, "remove", false, "remove the protection: open the znodes to every client of ZooKeeper")
	cmd.Flags().BoolVar(&execute, "execute", false, "change the ACLs; without it, only show what would change")
	return cmd
}

// securityMigrationCommand is zookeeper-security-migration.sh of Apache Kafka 3.9.
func securityMigrationCommand(s cli.Streams) *cobra.Command {
	const name = "zookeeper-security-migration"
	var o zkstore.ProtectOptions
	cmd := &cobra.Command{
		Use: name, Aliases: []string{name + ".sh"}, Short: "as " + name + ".sh of Apache Kafka", Hidden: true,
		Args:        cli.ArgCount(0, 0),
		Annotations: map[string]string{cli.UsageExitCode: "1", cli.SingleDashFlags: ""},
	}
	flags := cmd.Flags()
	mode := flags.String("zookeeper.acl", "", "make the znodes `secure|unsecure`")
	connect := flags.String("zookeeper.connect", "localhost:2181", "the `SERVERS` and the chroot, as in the brokers' setting")
	sessionMs := flags.Int("zookeeper.session.timeout", 30000, "the session timeout, in `MS`")
	connectMs := flags.Int("zookeeper.connection.timeout", 30000, "the time limit for connecting, in `MS`")
	tlsFile := flags.String("zk-tls-config-file", "", "a `FILE` with the settings zookeeper.ssl.*; others in it are ignored")
	flags.Bool("enable.path.check", false, "no effect: a path without a cluster is always an error")
	flags.BoolVar(&o.IgnoreOffline, ignoreOfflineFlag, false, ignoreOfflineUsage)
	cmd.RunE = func(*cobra.Command, []string) error {
		if *mode != "secure" && *mode != "unsecure" {
			return cli.UsageError("--zookeeper.acl must be secure or unsecure")
		}
		o.Remove = *mode == "unsecure"
		settings, err := readZooKeeperTLSSettings(*tlsFile)
		if err != nil {
			return err
		}
		settings = append(settings, "zookeeper.connect="+*connect,
			fmt.Sprint("zookeeper.session.timeout.ms=", *sessionMs), fmt.Sprint("zookeeper.connection.timeout.ms=", *connectMs))
		return protectZnodes(config.Options{Overrides: settings}, o, s.Stdout)
	}
	return cmd
}

func readZooKeeperTLSSettings(path string) (settings []string, err error) {
	if path == "" {
		return nil, nil
	}
	entries, err := properties.Read(path)
	for _, p := range entries {
		if strings.HasPrefix(p.Name, "zookeeper.ssl.") {
			settings = append(settings, p.Name+"="+p.Value)
		}
	}
	return settings, err
}

func protectZnodes(options config.Options, o zkstore.ProtectOptions, stdout io.Writer) error {
	options.Environ, options.SecureListeners = os.Environ(), true
	c, err := config.Load(options)
	if err != nil {
		return err
	}
	connect := c.Broker().ZooKeeper.Connect
	if connect == "" {
		return cli.UsageError("the configuration has no zookeeper.connect")
	}
	ctx, stop := signalContext()
	defer stop()
	survey, err := node.ProtectZnodes(ctx, c, o)
	switch {
	case errors.Is(err, zkstore.ErrOfflineBrokers):
		return fmt.Errorf("%w. Start all brokers, or add --%s if they log in as this command does", err, ignoreOfflineFlag)
	case err != nil && ctx.Err() != nil:
		return errors.New("interrupted: run the command again to finish")
	case err != nil:
		return err
	case len(survey.Denied) > 0:
		return fmt.Errorf("no permission for %d of the znodes, such as %q. To do: %s", len(survey.Denied), survey.Denied[0], node.ZnodePermissionAdvice)
	}
	writers := "only " + strings.Join(survey.Owners, " and ")
	if o.Remove {
		writers = "every client of ZooKeeper"
	}
	if !o.DryRun {
		fmt.Fprintf(stdout, "changed the ACLs of %d of %d znodes: %s may change them\n", survey.Changed, survey.Total, writers)
		return nil
	}
	fmt.Fprintf(stdout, "%d of %d znodes are open\n", len(survey.Open), survey.Total)
	fmt.Fprintf(stdout, "--execute would change the ACLs of %d, so that %s may change them\n", survey.Changed, writers)
	if _, chroot, _ := strings.Cut(connect, "/"); chroot == "" && !o.Remove {
		fmt.Fprintln(stdout, "The cluster has no chroot, so other users of this ZooKeeper could no longer create or delete znodes directly in /.")
	}
	return nil
}
