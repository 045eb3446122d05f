// Command prebuild finds or builds the program that package testbroker starts, and prints its path. Run it in the application's
// module before go test, so that the build does not count towards a test's timeout.
package main

import (
	"fmt"
	"os"

	"github.com/barnabas-broker/barnabas/testbroker/internal/program"
)

func main() {
	if len(os.Args) > 1 {
		fmt.Fprintln(os.Stderr, "prebuild takes no arguments")
		os.Exit(2)
	}
	path, err := program.Find()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	fmt.Println(path)
}
