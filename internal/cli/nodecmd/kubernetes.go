package nodecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/cli/kubernetes"
	"github.com/spf13/cobra"
)

// kubernetesCommand is hidden, because only the Helm chart of the same version calls it.
func kubernetesCommand(s cli.Streams) *cobra.Command {
	cmd := &cobra.Command{Use: "kubernetes", Short: "run a step of the Helm chart", Hidden: true}
	cmd.AddCommand(createSecretsCommand(s), preparePodCommand(s), restoreVolumeCommand(s), recoverVolumeCommand(s),
		changeCommand(s, "before-change", "reject a harmful upgrade or rollback, and empty the brokers that go", kubernetes.Change.Before),
		changeCommand(s, "after-change", "remove the brokers that are gone", kubernetes.Change.After))
	return cmd
}

// exitRejected is the exit code after which the chart's jobs are not tried again. It is EX_CONFIG from sysexits.h.
const exitRejected = 78

// exitIfRejected prints a rejection, and gives it its exit code. It returns other errors as they are.
func exitIfRejected(s cli.Streams, err error) error {
	if !errors.Is(err, kubernetes.ErrRejected) {
		return err
	}
	fmt.Fprintln(s.Stderr, "barnabas:", err)
	return cli.Exit(exitRejected)
}

// runner runs commands in this process. They print their errors themselves.
func runner(s cli.Streams) kubernetes.Runner {
	return func(out io.Writer, args ...string) error {
		streams := s
		streams.Stdout = out
		if code := cli.Run(args, streams, restoreCommand(streams)); code != 0 {
			return fmt.Errorf("the command %q has failed", strings.Join(args, " "))
		}
		return nil
	}
}

func changeCommand(s cli.Streams, name, summary string,
	step func(kubernetes.Change, context.Context, *kubernetes.API, kubernetes.Runner, io.Writer) error) *cobra.Command {
	change := kubernetes.Change{Variables: kubernetes.Variables{}}
	cmd := &cobra.Command{
		Use: name + " STATEFULSET", Short: summary, Args: cli.ArgCount(1, 1),
		RunE: func(_ *cobra.Command, args []string) error {
			api, err := kubernetes.InCluster()
			if err != nil {
				return err
			}
			ctx, stop := signalContext()
			defer stop()
			change.Name = args[0]
			return exitIfRejected(s, step(change, ctx, api, runner(s), s.Stdout))
		},
	}
	cmd.Flags().IntVar(&change.Brokers, "brokers", 0, "the number `N` of brokers after the change")
	cmd.Flags().Func("variable", "a variable of the brokers after the change, as `NAME=VALUE`; may be repeated", func(text string) error {
		name, value, _ := strings.Cut(text, "=")
		change.Variables[name] = value
		return nil
	})
	cmd.Flags().BoolVar(&change.Recovers, "recovers", false, "the pods recover the metadata after the change")
	cmd.Flags().BoolVar(&change.Restores, "restores", false, "the pods restore the cluster after the change")
	cmd.Flags().StringVar(&change.PodTemplate, "pod-template", "", "the `HASH` of the pod template after the change")
	cmd.Flags().DurationVar(&change.Wait, "wait", 30*time.Second, "how long a restart waits for a broker that is away, before it is rejected")
	_ = cmd.MarkFlagRequired("brokers") // fails only for an unknown flag
	return cmd
}

func createSecretsCommand(s cli.Streams) *cobra.Command {
	var secrets []kubernetes.Secret
	var labels map[string]string
	var secureSet string
	var isBesidePods bool
	cmd := &cobra.Command{
		Use: "create-secrets", Short: "generate the Secrets that do not exist", Args: cli.ArgCount(0, 0),
		RunE: func(*cobra.Command, []string) error {
			api, err := kubernetes.InCluster()
			if err != nil {
				return err
			}
			ctx, stop := signalContext()
			defer stop()
			if secureSet != "" {
				if err := kubernetes.CheckPasswords(ctx, api, secureSet, isBesidePods, labels); err != nil {
					return exitIfRejected(s, err)
				}
			}
			return kubernetes.CreateSecrets(ctx, api, secrets, labels, s.Stdout)
		},
	}
	cmd.Flags().Func("random", "a Secret with random text, as `NAME/KEY`; may be repeated", func(value string) error {
		name, key, _ := strings.Cut(value, "/")
		if key == "" {
			return cli.UsageError("--random needs NAME/KEY")
		}
		secrets = append(secrets, kubernetes.Secret{Name: name, Key: key})
		return nil
	})
	cmd.Flags().Func("authority", "the `NAME` of a Secret with a certificate authority", func(name string) error {
		secrets = append(secrets, kubernetes.Secret{Name: name})
		return nil
	})
	cmd.Flags().Func("key", "the `NAME` of a Secret with a key file, under the key \"key\"", func(name string) error {
		secrets = append(secrets, kubernetes.Secret{Name: name, Key: "key", IsKeyFile: true})
		return nil
	})
	cmd.Flags().StringVar(&secureSet, "secure", "", "generate nothing if the volumes of this `STATEFULSET` need a password that is missing")
	cmd.Flags().BoolVar(&isBesidePods, "beside-pods", false, "the StatefulSet is created at the same time")
	cmd.Flags().StringToStringVar(&labels, "label", nil, "a label of the Secrets, as `KEY=VALUE`; may be repeated")
	return cmd
}

func preparePodCommand(s cli.Streams) *cobra.Command {
	var p kubernetes.Pod
	cmd := &cobra.Command{
		Use: "prepare-pod DIR", Short: "write a broker's rack, outside address and certificate to files", Args: cli.ArgCount(1, 1),
		RunE: func(_ *cobra.Command, args []string) error {
			p.Dir, p.ClientProperties = args[0], os.Getenv("BARNABAS_CLIENT_PROPERTIES")
			ctx, stop := signalContext()
			defer stop()
			return p.Prepare(ctx, kubernetes.InCluster, s.Stdout)
		},
	}
	f := cmd.Flags()
	f.IntVar(&p.Index, "index", 0, "the pod's number `N` in its StatefulSet")
	f.StringVar(&p.Node, "node", "", "the `NAME` of the pod's node")
	f.StringVar(&p.RackLabel, "rack-label", "", "take the rack from this `LABEL` of the node")
	f.StringVar(&p.Host, "host", "", "the outside `HOST`")
	f.StringVar(&p.NodeAddressType, "node-address", "", "take the outside host from the node's address of this `TYPE`")
	f.StringVar(&p.LoadBalancer, "load-balancer", "", "take the outside host from this `SERVICE`")
	f.IntVar(&p.Port, "port", 0, "the outside `PORT`")
	f.BoolVar(&p.AddIndexToPort, "add-index", false, "add --index to --port")
	f.StringVar(&p.SecretsDir, "secrets", "", "copy the files of `DIR`")
	f.StringArrayVar(&p.OptionalSecrets, "optional-secret", nil, "write an empty file with this `NAME` if --secrets has none; may be repeated")
	f.StringVar(&p.AuthorityDir, "authority", "", "issue a certificate with ca.crt and ca.key in `DIR`")
	f.StringArrayVar(&p.CertificateHosts, "certificate-host", nil, "a further `HOST` of the certificate; may be repeated")
	f.StringVar(&p.BootstrapLoadBalancer, "bootstrap-load-balancer", "", "add the addresses of this `SERVICE` to the certificate")
	return cmd
}
