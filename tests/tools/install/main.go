// Command install installs everything that the tests use beside Go, make and git.
package main

import (
	"fmt"
	"os"

	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

func main() {
	if err := tools.Install(os.Stderr); err != nil {
		fmt.Fprintln(os.Stderr, "make tools:", err)
		os.Exit(1)
	}
	if !tools.HaveMicromamba() {
		fmt.Fprintln(os.Stderr, "SKIPPED, NOT TESTED: S3 servers and the linters of workflows need micromamba, which is not installed")
	}
	if os.Geteuid() != 0 {
		fmt.Fprintln(os.Stderr, "SKIPPED, NOT TESTED: containers, packages, namespaces and loop devices need root")
	}
}
