package main

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/barnabas-broker/barnabas/deploy/archive"
)

// writeNPMPackages writes one package for each platform, as `npm pack` does. All have the same name, and npm rejects one of another platform.
// Published packages choose their platform by optional dependencies, but npm would look for these in a registry.
func writeNPMPackages(c contents, dir string) error {
	sources, err := archive.ReadDir(filepath.Join(c.sources, "node"), "package")
	if err != nil {
		return err
	}
	i := slices.IndexFunc(sources, func(e archive.Entry) bool { return e.Name == "package/package.json" })
	var manifest map[string]any
	if err := json.Unmarshal(sources[i].Content, &manifest); err != nil {
		return fmt.Errorf("package.json: %w", err)
	}
	version := c.versionOr("0.0.0-commit.COMMIT")
	for _, p := range c.programs {
		manifest["version"], manifest["os"], manifest["cpu"] = version, []string{p.npmOS}, []string{p.npmCPU}
		entries := append(slices.Clone(sources), p.entry("package/bin"), archive.Entry{Name: "package/LICENSE", Content: c.license})
		if entries[i].Content, err = json.MarshalIndent(manifest, "", "  "); err != nil {
			return err
		}
		if err := archive.Tar(filepath.Join(dir, fmt.Sprintf("barnabas-test-broker-%s-%s-%s.tgz", version, p.npmOS, p.npmCPU)), entries); err != nil {
			return err
		}
	}
	return nil
}
