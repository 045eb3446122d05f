package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/barnabas-broker/barnabas/internal/doctor"
)

const doctorUsage = `Usage: barnabas doctor [server.properties] [flags]

Check the configuration, the network, certificates and data directories, and show what clients need.
Nothing is changed. The exit code is 1 if the broker would not start or clients could not use it.

Flags:
` + configFlags + `      --offline               skip checks that contact a name server, KDC or token issuer
  -o, --output table|json     output format
  -h, --help                  show this help
`

// examine implements barnabas doctor: it reports what would go wrong if a broker were started with these arguments. It takes
// the arguments of start, plus --offline and -o json. The exit code is 0 if nothing keeps the broker from serving, 1 if
// something does, and 2 if the command line is invalid.
func examine(args []string, stdout, stderr io.Writer) int {
	var rest []string
	asJSON, offline := false, false
	for i := 0; i < len(args); i++ {
		switch arg := args[i]; arg {
		case "--offline":
			offline = true
		case "-o", "--output", "-o=json", "--output=json", "-ojson":
			if arg == "-o" || arg == "--output" {
				if i++; i == len(args) || args[i] != "json" && args[i] != "table" {
					fmt.Fprintln(stderr, "barnabas doctor: -o must be table or json")
					return 2
				}
				asJSON = args[i] == "json"
				continue
			}
			asJSON = true
		case "-h", "--help":
			fmt.Fprint(stdout, doctorUsage)
			return 0
		default:
			rest = append(rest, arg)
		}
	}
	options, imports, err := parseStart(rest)
	if err != nil {
		fmt.Fprintf(stderr, "barnabas doctor: %v\nSee: barnabas doctor --help\n", err)
		return 2
	}
	options.Environ = os.Environ()
	options.SecureListeners = true
	if options.MapEnvironment {
		containerDefaults(&options)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	report := doctor.Examine(ctx, doctor.Options{System: doctor.RealSystem(), Load: options, Offline: offline, Import: imports})
	if asJSON {
		enc := json.NewEncoder(stdout)
		enc.SetEscapeHTML(false)
		enc.SetIndent("", "  ")
		err = enc.Encode(report)
	} else {
		_, err = report.WriteTo(stdout)
	}
	if err != nil || report.Count(doctor.Problem) > 0 {
		return 1
	}
	return 0
}
