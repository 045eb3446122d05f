package main

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/barnabas-broker/barnabas/deploy/archive"
	"github.com/barnabas-broker/barnabas/deploy/build"
)

// writeArchive packs the program with what must go with it: a zip file for Windows, else a compressed tar file.
func writeArchive(o options, program, name, system string) error {
	license, err := build.License(o.source)
	if err != nil {
		return err
	}
	entries := []archive.Entry{{Name: path.Join(name, "LICENSE"), Content: license}}
	for _, f := range []struct{ from, to string }{
		{program, "barnabas"}, {filepath.Join(o.source, "README.md"), "README.md"},
	} {
		content, err := os.ReadFile(f.from)
		if err != nil {
			return err
		}
		if f.from == program && system == "windows" {
			f.to += ".exe"
		}
		entries = append(entries, archive.Entry{Name: path.Join(name, f.to), Content: content, Executable: f.from == program})
	}
	if system == "windows" {
		return archive.Zip(filepath.Join(o.out, name+".zip"), entries)
	}
	return archive.Tar(filepath.Join(o.out, name+".tar.gz"), entries)
}

var (
	chartVersion = regexp.MustCompile(`(?m)^version:.*$`)
	appVersion   = regexp.MustCompile(`(?m)^appVersion:.*$`)
	repository   = regexp.MustCompile(`(?m)^  repository:.*$`)
	semver       = regexp.MustCompile(`^\d+\.\d+\.\d+(-[0-9A-Za-z.-]+)?$`)
)

// writeChart packs the Helm chart as `helm package` does. It has the version of the release, and so installs its image.
// image is the repository of that image, or empty for the one in values.yaml.
func writeChart(dir, out, version, image string) error {
	number := strings.TrimPrefix(version, "v")
	if !semver.MatchString(number) { // a commit without a tag
		number = "0.0.0-commit." + strings.Trim(regexp.MustCompile(`[^0-9A-Za-z-]+`).ReplaceAllString("g"+number, "-"), "-")
	}
	entries, err := archive.ReadDir(dir, "barnabas")
	if err != nil {
		return err
	}
	for i, e := range entries {
		if e.Name == "barnabas/Chart.yaml" {
			content := chartVersion.ReplaceAll(e.Content, []byte("version: "+number))
			entries[i].Content = appVersion.ReplaceAll(content, fmt.Appendf(nil, "appVersion: %q", build.ImageTag(version)))
		}
		if e.Name == "barnabas/values.yaml" && image != "" {
			entries[i].Content = repository.ReplaceAllLiteral(e.Content, fmt.Appendf(nil, "  repository: %q", image))
		}
	}
	return archive.Tar(filepath.Join(out, "barnabas-"+number+".tgz"), entries)
}
