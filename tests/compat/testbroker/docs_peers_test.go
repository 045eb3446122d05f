//go:build peers

package testbroker_test

import (
	"strings"
	"testing"
)

func TestPythonExampleOfTestingRuns(t *testing.T) {
	t.Parallel()
	checkRequestsArePrinted(t, exampleOf(t, "Python").run(t, withWheel(t)))
}

func TestNodeExampleOfTestingRuns(t *testing.T) {
	t.Parallel()
	checkRequestsArePrinted(t, exampleOf(t, "Node.js").run(t, withNPMPackage(t)))
}

func TestJavaExampleOfTestingRuns(t *testing.T) {
	t.Parallel()
	e := exampleOf(t, "Java")
	e.files["pom.xml"] = strings.Replace(e.files["pom.xml"], "0.0.0-SNAPSHOT", version, 1)
	checkRequestsArePrinted(t, e.run(t, withJar(t)))
}
