// Command packages writes the .deb and .rpm packages of Barnabas for each CPU
// architecture. It needs neither dpkg nor rpm.
package main

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/deploy/build"
	"github.com/goreleaser/nfpm/v2"
	_ "github.com/goreleaser/nfpm/v2/deb" // registers the format
	"github.com/goreleaser/nfpm/v2/files"
	_ "github.com/goreleaser/nfpm/v2/rpm" // registers the format
)

func main() {
	source := flag.String("source", "..", "root of the Barnabas repository")
	out := flag.String("out", "../dist", "directory to write to")
	version := flag.String("version", "0.0.0", "version of the packages")
	arches := flag.String("arch", "amd64,arm64", "CPU architectures, separated by commas")
	flag.Parse()
	if err := run(*source, *out, *version, strings.Split(*arches, ",")); err != nil {
		fmt.Fprintln(os.Stderr, "packages:", err)
		os.Exit(1)
	}
}

func run(source, out, version string, arches []string) error {
	if err := os.MkdirAll(out, 0o755); err != nil {
		return err
	}
	for _, pattern := range []string{"barnabas_*.deb", "barnabas-*.rpm"} { // of other versions: who installs *.deb means this one
		old, err := filepath.Glob(filepath.Join(out, pattern))
		if err != nil {
			return err
		}
		for _, path := range old {
			if err := os.Remove(path); err != nil {
				return err
			}
		}
	}
	license, err := build.License(source)
	if err != nil {
		return err
	}
	for _, arch := range arches {
		dir, err := os.MkdirTemp("", "barnabas-package")
		if err != nil {
			return err
		}
		defer os.RemoveAll(dir) //nolint:errcheck // temporary files
		if err := os.WriteFile(filepath.Join(dir, "LICENSE"), license, 0o644); err != nil {
			return err
		}
		if err := build.Binary(source, arch, version, filepath.Join(dir, "barnabas")); err != nil {
			return err
		}
		for _, format := range []string{"deb", "rpm"} {
			path, err := write(filepath.Join(source, "deploy"), out, dir, format, arch, version)
			if err != nil {
				return fmt.Errorf("%s for %s: %w", format, arch, err)
			}
			fmt.Println(path)
		}
	}
	return nil
}

// write writes one package. The folder built has the program and its license.
func write(deploy, out, built, format, arch, version string) (path string, err error) {
	epoch := time.Unix(0, 0).UTC() // the same sources give the same package
	file := func(from, to, kind string, mode os.FileMode) *files.Content {
		return &files.Content{Source: from, Destination: to, Type: kind, FileInfo: &files.ContentFileInfo{Mode: mode, MTime: epoch, Owner: "root", Group: "root"}}
	}
	license := map[string]string{"deb": "/usr/share/doc/barnabas/copyright", "rpm": "/usr/share/licenses/barnabas/LICENSE"}[format]
	contents := files.Contents{
		file(filepath.Join(built, "barnabas"), "/usr/bin/barnabas", files.TypeFile, 0o755),
		file(filepath.Join(built, "LICENSE"), license, files.TypeFile, 0o644),
		file(filepath.Join(deploy, "systemd/barnabas.service"), "/usr/lib/systemd/system/barnabas.service", files.TypeFile, 0o644),
		file(filepath.Join(deploy, "systemd/server.properties"), "/etc/barnabas/server.properties", files.TypeConfigNoReplace, 0o640),
	}
	zsh := map[string]string{"deb": "/usr/share/zsh/vendor-completions/_barnabas", "rpm": "/usr/share/zsh/site-functions/_barnabas"}[format]
	for shell, path := range map[string]string{"bash": "/usr/share/bash-completion/completions/barnabas",
		"zsh": zsh, "fish": "/usr/share/fish/vendor_completions.d/barnabas.fish"} {
		contents = append(contents, file(filepath.Join(deploy, "packages/completion", shell), path, files.TypeFile, 0o644))
	}
	// Kafka's commands are in a directory of our own: in /opt/kafka/bin, where scripts look for them, an unpacked Apache
	// Kafka may be, whose files dpkg and rpm replace without a question. Apache's service would then start this program on
	// its data, so the commands that start a broker and format its directories are left out.
	for _, tool := range build.KafkaTools {
		if tool != "kafka-server-start.sh" && tool != "kafka-storage.sh" {
			contents = append(contents, file("/usr/bin/barnabas", "/usr/lib/barnabas/kafka/bin/"+tool, files.TypeSymlink, 0o777))
		}
	}
	scripts := filepath.Join(deploy, "packages/scripts")
	info := nfpm.WithDefaults(&nfpm.Info{
		Name: "barnabas", Arch: arch, Platform: "linux", Version: packageVersion(version, commitTime(deploy)), VersionSchema: "none",
		Section: "net", Priority: "optional", License: "Apache-2.0", MTime: epoch,
		Maintainer:  "The Barnabas maintainers <maintainers@barnabas.invalid>",
		Description: "Kafka-compatible broker with security built in\nSpeaks Kafka's wire protocol, keeps Kafka's disk format, and needs no JVM.",
		Overridables: nfpm.Overridables{
			Contents:   contents,
			Recommends: []string{"ca-certificates"},
			Scripts: nfpm.Scripts{
				PostInstall: filepath.Join(scripts, "postinstall.sh"),
				PreRemove:   filepath.Join(scripts, "preremove.sh"),
			},
		},
	})
	packager, err := nfpm.Get(format)
	if err != nil {
		return "", err
	}
	if err := nfpm.PrepareForPackager(info, format); err != nil {
		return "", err
	}
	path = filepath.Join(out, packager.ConventionalFileName(info))
	f, err := os.Create(path)
	if err != nil {
		return "", err
	}
	if err := packager.Package(info, f); err != nil {
		_ = f.Close()
		return "", err
	}
	return path, f.Close()
}

// packageVersion makes a version that both formats accept: it begins with a digit and has no
// dashes. A commit without a tag is named by its hash alone, which says nothing of what is newer: the time of
// the commit stands before it, and all releases are above.
func packageVersion(version string, committed time.Time) string {
	version = strings.ReplaceAll(strings.TrimPrefix(version, "v"), "-", "+")
	if !strings.Contains(version, ".") {
		version = "0~" + committed.UTC().Format("20060102150405") + "+" + version
	}
	return version
}

// commitTime is when the newest commit of a repository was made; the epoch if there is none.
func commitTime(source string) time.Time {
	out, _ := exec.Command("git", "-C", source, "log", "-1", "--format=%ct").Output()
	seconds, _ := strconv.ParseInt(strings.TrimSpace(string(out)), 10, 64)
	return time.Unix(seconds, 0)
}
