//go:build long

package testbroker_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestGoExampleOfTestingRuns(t *testing.T) {
	t.Parallel()
	e := exampleOf(t, "Go")
	repository, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	mod, err := os.ReadFile("../../../go.mod")
	if err != nil {
		t.Fatal(err)
	}
	sum, err := os.ReadFile("../../../go.sum")
	if err != nil {
		t.Fatal(err)
	}
	const module = "github.com/barnabas-broker/barnabas"
	// go mod tidy gives a replaced module this version. With it, the build shares its cache with TestDocumentedModuleUsesBrokertest.
	const tidyVersion = "v0.0.0-00010101000000-000000000000"
	e.files["go.sum"] = string(sum)
	e.files["go.mod"] = strings.Replace(string(mod), "module "+module, "module example.com/orders", 1) +
		fmt.Sprintf("\nrequire %s %s\n\nreplace %[1]s => %[3]s\n", module, tidyVersion, repository)
	checkRequestsArePrinted(t, e.run(t, []string{"GOFLAGS=-mod=mod " + os.Getenv("GOFLAGS"), "GOWORK=off", "CGO_ENABLED=0"}))
}
