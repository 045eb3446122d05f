package main

import (
	"debug/buildinfo"
	"encoding/json"
	"fmt"
	"io"
	"slices"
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

func module(name, version string) component {
	url := "pkg:golang/" + name + "@" + strings.ReplaceAll(version, "+", "%2B")
	return component{Type: "library", Ref: url, Name: name, Version: version, URL: url}
}

// writeSBOM writes the list of the modules that any of the programs holds, as their linker noted them, in the JSON form of
// CycloneDX 1.5. The programs for some operating systems have modules that the others lack.
func writeSBOM(programs []string, version, path string) error {
	var main component
	var components []component
	for _, program := range programs {
		info, err := buildinfo.ReadFile(program)
		if err != nil {
			return err
		}
		main = module(info.Main.Path, version)
		components = append(components, module("std", strings.TrimPrefix(info.GoVersion, "go")))
		for _, m := range info.Deps {
			if m.Replace != nil {
				m = m.Replace
			}
			components = append(components, module(m.Path, m.Version))
		}
	}
	main.Type = "application"
	slices.SortFunc(components, func(a, b component) int { return strings.Compare(a.Ref, b.Ref) })
	components = slices.Compact(components)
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
