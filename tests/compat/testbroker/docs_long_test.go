//go:build long

package testbroker_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

// The example moves to brokertest by its import, as the guide says.
func TestGoExampleRunsWithBrokertest(t *testing.T) {
	t.Parallel()
	e := exampleOf(t, "Go")
	e.files["orders_test.go"] = strings.Replace(e.files["orders_test.go"], `"`+goModule, `testbroker "`+rootModule+"/brokertest", 1)
	// go mod tidy gives a replaced module this version. With it, the build shares its cache with TestDocumentedModuleUsesBrokertest.
	const tidyVersion = "v0.0.0-00010101000000-000000000000"
	e.files["go.mod"], e.files["go.sum"] = moduleWithOurRequirements(t, "example.com/orders")
	e.files["go.mod"] += fmt.Sprintf("\nrequire %s %s\n\nreplace %[1]s => %[3]s\n", rootModule, tidyVersion, repository(t))
	e.run(t, []string{"GOFLAGS=-mod=mod " + os.Getenv("GOFLAGS"), "GOWORK=off", "CGO_ENABLED=0"})
}

// The module passes its tests with the two releases of Go before ours. These cannot build the program, and the error says so.
func TestGoModuleWorksWithOlderGo(t *testing.T) {
	built, err := program()
	if err != nil {
		t.Fatal(err)
	}
	var ours int
	if _, err := fmt.Sscanf(read(t, "../../../go.mod"), "module "+rootModule+"\n\ngo 1.%d", &ours); err != nil {
		t.Fatal(err)
	}
	for _, older := range []string{fmt.Sprint("1.", ours-1), fmt.Sprint("1.", ours-2)} {
		t.Run(older, func(t *testing.T) {
			bin := tools.FromCondaForge(t, "go-nocgo="+older)
			env := append(withUserCache(t, t.TempDir()), "PATH="+bin+":/usr/bin:/bin", "GOROOT=", "GOTOOLCHAIN=local", "GOFLAGS=", "CGO_ENABLED=0")
			out, err := shell(t, "../../../testbroker", append(env, "BARNABAS_PROGRAM="+built), "go version; go test -vet=off -count=1 .")
			if err != nil || !strings.Contains(out, "go"+older) {
				t.Errorf("%v\n%s", err, out)
			}
			out, err = shell(t, "../../../testbroker", append(env, "BARNABAS_PROGRAM="), "go run ./cmd/prebuild")
			if err == nil || !strings.Contains(out, fmt.Sprintf("The build needs Go 1.%d or newer", ours)) {
				t.Errorf("%v\n%s", err, out)
			}
			t.Log(out)
		})
	}
}
