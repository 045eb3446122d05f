package testbroker_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// TestMain builds the program as the tests of the repository's main module do, so that all of them share one file.
func TestMain(m *testing.M) {
	if os.Getenv("BARNABAS_PROGRAM") == "" {
		program, _ := filepath.Abs("../bin/barnabas-tests")
		build := exec.Command("go", "build", "-trimpath", "-o", program, "./cmd/barnabas")
		build.Dir, build.Env = "..", append(os.Environ(), "CGO_ENABLED=0")
		if out, err := build.CombinedOutput(); err != nil {
			fmt.Printf("build the program: %v\n%s", err, out)
			os.Exit(1)
		}
		os.Setenv("BARNABAS_PROGRAM", program)
	}
	os.Exit(m.Run())
}
