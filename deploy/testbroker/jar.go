package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/barnabas-broker/barnabas/deploy/archive"
)

// snapshot is the version in java/pom.xml, and that of every jar that is no release.
const snapshot = "0.0.0-SNAPSHOT"

const jarManifest = "Manifest-Version: 1.0\r\nAutomatic-Module-Name: io.github.barnabasbroker.test\r\n\r\n"

// writeJar writes one jar with the programs of all platforms, and its pom. Maven compiles the classes, in a copy of the sources.
func writeJar(c contents, dir string) error {
	project, err := os.MkdirTemp("", "barnabas-jar")
	if err != nil {
		return err
	}
	defer os.RemoveAll(project) //nolint:errcheck // temporary files
	if err := os.CopyFS(project, os.DirFS(filepath.Join(c.sources, "java"))); err != nil {
		return err
	}
	maven := exec.Command("mvn", "--batch-mode", "--quiet", "compiler:compile")
	maven.Dir = project
	if output, err := maven.CombinedOutput(); err != nil {
		return fmt.Errorf("compile the classes with Maven: %w\n%s", err, output)
	}
	classes, err := archive.ReadDir(filepath.Join(project, "target/classes"), "")
	if err != nil {
		return err
	}
	entries := append([]archive.Entry{{Name: "META-INF/MANIFEST.MF", Content: []byte(jarManifest)}, {Name: "META-INF/LICENSE", Content: c.license}}, classes...)
	for _, p := range c.programs {
		entries = append(entries, p.entry("io/github/barnabasbroker/test/"+p.system+"-"+p.arch))
	}
	version := c.versionOr(snapshot)
	name := filepath.Join(dir, "barnabas-test-broker-"+version)
	if err := archive.Zip(name+".jar", entries); err != nil {
		return err
	}
	pom, err := os.ReadFile(filepath.Join(project, "pom.xml"))
	if err != nil {
		return err
	}
	return os.WriteFile(name+".pom", bytes.Replace(pom, []byte(snapshot), []byte(version), 1), 0o644)
}
