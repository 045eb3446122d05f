//go:build peers

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

func TestMain(m *testing.M) {
	if err := runWithHelm(m); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// runWithHelm runs the tests with conda-forge's helm first on the PATH, if micromamba is there to install it.
func runWithHelm(m *testing.M) error {
	if micromamba, err := exec.LookPath("micromamba"); err == nil {
		dir, err := os.MkdirTemp("", "helm")
		if err != nil {
			return err
		}
		defer os.RemoveAll(dir)
		prefix := filepath.Join(dir, "env")
		install := exec.Command(micromamba, "create", "--quiet", "--yes", "--prefix", prefix,
			"--override-channels", "--channel", "conda-forge", "kubernetes-helm=4")
		if out, err := install.CombinedOutput(); err != nil {
			return fmt.Errorf("install helm: %w\n%s", err, out)
		}
		if err := os.Setenv("PATH", filepath.Join(prefix, "bin")+string(filepath.ListSeparator)+os.Getenv("PATH")); err != nil {
			return err
		}
	}
	m.Run() // its result becomes the exit code when TestMain returns
	return nil
}

func needHelm(t *testing.T) {
	t.Helper()
	if _, err := exec.LookPath("helm"); err != nil {
		t.Skip("SKIPPED, NOT TESTED: neither helm is installed, nor micromamba, which installs it from conda-forge")
	}
}

// renderYAML returns the manifests of a release called barnabas, as Helm and Argo CD render them.
func renderYAML(t *testing.T, values string) (string, error) {
	t.Helper()
	needHelm(t)
	return renderRelease("barnabas", values, "--api-versions=apps/v1/StatefulSet")
}

// renderRelease returns the manifests of a release, which has security.enabled=false unless the values say otherwise.
func renderRelease(release, values string, flags ...string) (string, error) {
	return helmTemplate(release, "barnabas", values, append([]string{"--values", "testdata/open.yaml"}, flags...)...)
}
