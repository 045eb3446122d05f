package nodecmd

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/barnabas-broker/barnabas/internal/base/platform"
	"github.com/barnabas-broker/barnabas/internal/cli"
)

// runKafkaServerStart is kafka-server-start.sh: [-daemon] server.properties [--override key=value]... With
// -daemon the broker runs in the background and its log goes to $LOG_DIR/kafkaServer.out, by default
// in the directory logs below the working directory.
func runKafkaServerStart(args []string, s cli.Streams, version string) int {
	if len(args) == 0 {
		fmt.Fprintln(s.Stderr, "USAGE: kafka-server-start.sh [-daemon] server.properties [--override property=value]*")
		return 1
	}
	if args[0] != "-daemon" {
		return cli.Run(append([]string{"start"}, args...), s, startCommand(s, version))
	}
	if err := startInBackground(args[1:]); err != nil {
		fmt.Fprintln(s.Stderr, "kafka-server-start:", err)
		return 1
	}
	return 0
}

func startInBackground(args []string) error {
	dir := cmp.Or(os.Getenv("LOG_DIR"), "logs")
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return err
	}
	out, err := os.OpenFile(filepath.Join(dir, "kafkaServer.out"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o640)
	if err != nil {
		return err
	}
	defer out.Close() //nolint:errcheck // the child process writes through its own descriptor
	program, err := os.Executable()
	if err != nil {
		return err
	}
	cmd := exec.Command(program, append([]string{"start"}, args...)...)
	cmd.Stdout, cmd.Stderr = out, out
	cmd.SysProcAttr = platform.Background()
	return cmd.Start()
}
