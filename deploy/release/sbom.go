package main

import (
	"debug/buildinfo"
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"github.com/barnabas-broker/barnabas/deploy/archive"
)

// component is a part of a program in CycloneDX's form.
type component struct {
	Type    string `json:"type"`
	Ref     string `json:"bom-ref"`
	Name    string `json:"name"`
	Version string `json:"version"`
	URL     string `json:"purl"` // https://github.com/package-url/purl-spec
}

// writeSBOM writes the list of the modules that a program holds, as its linker noted them, in the JSON form of CycloneDX 1.5.
func writeSBOM(program, version, path string) error {
	info, err := buildinfo.ReadFile(program)
	if err != nil {
		return err
	}
	module := func(name, version string) component {
		url := "pkg:golang/" + name + "@" + strings.ReplaceAll(version, "+", "%2B")
		return component{Type: "library", Ref: url, Name: name, Version: version, URL: url}
	}
	main := module(info.Main.Path, version)
	main.Type = "application"
	components := []component{module("std", strings.TrimPrefix(info.GoVersion, "go"))}
	for _, m := range info.Deps {
		if m.Replace != nil {
			m = m.Replace
		}
		components = append(components, module(m.Path, m.Version))
	}
	var uses []string
	for _, c := range components {
		uses = append(uses, c.Ref)
	}
	type dependency struct {
		Ref  string   `json:"ref"`
		Uses []string `json:"dependsOn"`
	}
	type metadata struct {
		Component component `json:"component"`
	}
	return archive.WriteFile(path, func(w io.Writer) error {
		e := json.NewEncoder(w)
		e.SetIndent("", "  ")
		e.SetEscapeHTML(false)
		if err := e.Encode(struct {
			Format       string       `json:"bomFormat"`
			Spec         string       `json:"specVersion"`
			Version      int          `json:"version"`
			Metadata     metadata     `json:"metadata"`
			Components   []component  `json:"components"`
			Dependencies []dependency `json:"dependencies"`
		}{"CycloneDX", "1.5", 1, metadata{main}, components, []dependency{{main.Ref, uses}}}); err != nil {
			return fmt.Errorf("write the SBOM: %w", err)
		}
		return nil
	})
}
