package nodecmd

import (
	"io"
	"log/slog"
	"os"

	"github.com/spf13/cobra"

	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/cli/doctor"
	"github.com/barnabas-broker/barnabas/internal/config"
)

func doctorCommand(s cli.Streams) *cobra.Command {
	var f doctorFlags
	cmd := &cobra.Command{
		Use: "doctor [server.properties]", Short: "check a broker's configuration before starting it, and show what clients need",
		Long: `
It checks the configuration, the network, certificates and data directories.
It changes nothing, except that it writes and deletes a small object if an object store is set.
The exit code is 1 if the broker would not start, clients could not use it, or znodes are open despite
zookeeper.set.acl.`,
		Args: cli.ArgCount(0, 1),
		RunE: func(_ *cobra.Command, args []string) error {
			if f.output != "table" && f.output != "json" {
				return cli.UsageError("-o must be table or json, not %q", f.output)
			}
			return cli.Exit(runDoctor(f.options(args), f.imports, f.offline, f.output == "json", s.Stdout))
		},
	}
	f.addTo(cmd.Flags())
	f.addImportTo(cmd.Flags())
	cmd.Flags().BoolVar(&f.offline, "offline", false, "skip checks that contact a name server, KDC, token issuer, ZooKeeper or object store")
	cmd.Flags().StringVarP(&f.output, "output", "o", "table", "output format: `table|json`")
	return cmd
}

type doctorFlags struct {
	configFlags
	offline bool
	output  string
}

// runDoctor reports what would go wrong if a broker were started with these options. It returns the exit code: 0 if nothing
// keeps the broker from serving, and otherwise 1.
func runDoctor(options config.Options, imports, offline, asJSON bool, stdout io.Writer) int {
	options.Environ = os.Environ()
	options.SecureListeners, options.ForStart = true, true
	ctx, stop := signalContext()
	defer stop()
	setRuntimeMemoryLimit(slog.New(slog.DiscardHandler)) // as a start would
	report := doctor.Examine(ctx, doctor.Options{System: doctor.RealSystem(), Load: options, Offline: offline, Import: imports})
	var err error
	if asJSON {
		err = cli.WriteJSON(stdout, report)
	} else {
		_, err = report.WriteTo(stdout)
	}
	if err != nil || report.Count(doctor.Problem) > 0 {
		return 1
	}
	return 0
}
