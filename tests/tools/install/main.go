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
}
