package nodecmd

import (
	"context"
	"io"
	"os"

	"github.com/barnabas-broker/barnabas/internal/cli/strimzi"
	"github.com/barnabas-broker/barnabas/internal/node"
)

// terminationLog is the file whose text Kubernetes shows in the status of a container that has failed.
const terminationLog = "/dev/termination-log"

// RunStrimziScript does what a pod of Strimzi expects of the script that [strimzi.Script] has returned, and returns the exit code.
func RunStrimziScript(script, version string, stdout, stderr io.Writer) int {
	pod := strimzi.ThisPod(script)
	c, err := pod.Begin(script, stdout)
	switch {
	case err != nil:
		explainConfigError(stderr, err)
		if strimzi.IsStart(script) {
			noteTermination(err)
		}
		return 1
	case c == nil: // a probe has succeeded
		return 0
	}
	return runNode(c, version, stdout, stderr, func(ctx context.Context, o node.Options) error {
		err := pod.Run(ctx, o)
		if err != nil {
			noteTermination(err)
		}
		return err
	})
}

func noteTermination(err error) {
	if f, openErr := os.OpenFile(terminationLog, os.O_WRONLY|os.O_TRUNC, 0); openErr == nil {
		explainConfigError(f, err)
		_ = f.Close() // the log has the same text
	}
}
