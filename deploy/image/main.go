// Command image writes the container image of Barnabas as an OCI layout with an image for
// each processor architecture, and a tar archive for each that `docker load` and `podman load` read. It
// needs no container daemon. The same sources give the same bytes.
//
// There are two tags. The second has a shell, and the files that libraries which test with
// containers look for in the images of Apache Kafka and Confluent.
package main

import (
	"archive/tar"
	"embed"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/barnabas-broker/barnabas/deploy/build"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

// shellSuffix is what the second tag has behind the first.
const shellSuffix = "-shell"

func main() {
	source := flag.String("source", "..", "root of the Barnabas repository")
	out := flag.String("out", "../dist", "directory to write to")
	version := flag.String("version", "devel", "version of the image")
	arches := flag.String("arch", "amd64,arm64", "processor architectures, separated by commas")
	program := flag.String("program", "", "a program that is built already, for the one architecture of -arch; by default the sources are compiled")
	flag.Parse()
	if *program != "" && strings.Contains(*arches, ",") {
		fmt.Fprintln(os.Stderr, "image: -program needs one architecture in -arch")
		os.Exit(2)
	}
	if err := run(*source, *program, *out, *version, strings.Split(*arches, ",")); err != nil {
		fmt.Fprintln(os.Stderr, "image:", err)
		os.Exit(1)
	}
}

func run(source, program, out, version string, arches []string) error {
	tags := []string{build.ImageTag(version), build.ImageTag(version) + shellSuffix}
	indexes := []v1.ImageIndex{empty.Index, empty.Index}
	for _, arch := range arches {
		images, err := buildImages(source, program, version, arch)
		if err != nil {
			return err
		}
		named := map[name.Tag]v1.Image{}
		for i, image := range images {
			tag, err := name.NewTag("barnabas:" + tags[i])
			if err != nil {
				return err
			}
			named[tag] = image
			indexes[i] = mutate.AppendManifests(indexes[i], mutate.IndexAddendum{Add: image, Descriptor: v1.Descriptor{
				Platform: &v1.Platform{OS: "linux", Architecture: arch}}})
			size, err := compressedSize(image)
			if err != nil {
				return err
			}
			fmt.Printf("%s for %s: %.1f MB compressed\n", tag, arch, float64(size)/1e6)
		}
		if err := os.MkdirAll(out, 0o755); err != nil {
			return err
		}
		archive := filepath.Join(out, "barnabas-image-"+arch+".tar")
		if err := tarball.MultiWriteToFile(archive, named); err != nil {
			return err
		}
		fmt.Println(archive)
	}
	dir := filepath.Join(out, "barnabas-image")
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	path, err := layout.Write(dir, empty.Index)
	if err != nil {
		return err
	}
	for i, index := range indexes {
		if err := path.AppendIndex(index, layout.WithAnnotations(map[string]string{"org.opencontainers.image.ref.name": tags[i]})); err != nil {
			return err
		}
	}
	fmt.Printf("%s: OCI layout for %s\n", dir, strings.Join(arches, " and "))
	return nil
}

// buildImages compiles what the images hold, and returns that without a shell and that with one. program is the
// broker, or "" if it is to be compiled too.
func buildImages(source, program, version, arch string) ([]v1.Image, error) {
	scratch, err := os.MkdirTemp("", "barnabas-image")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(scratch)
	if program == "" {
		program = filepath.Join(scratch, "barnabas")
		err = build.Binary(source, arch, version, program)
	}
	shell := filepath.Join(scratch, "shell")
	license, licenseErr := build.License(source)
	shellLicense, shellLicenseErr := build.ShellLicense(source)
	if err := errors.Join(err, licenseErr, shellLicenseErr, build.Shell(source, arch, shell)); err != nil {
		return nil, err
	}
	binary, err := os.ReadFile(program)
	if err != nil {
		return nil, err
	}
	image, err := newImage(binary, license, arch, version)
	if err != nil {
		return nil, err
	}
	if binary, err = os.ReadFile(shell); err != nil {
		return nil, err
	}
	content, err := shellFiles(binary, shellLicense)
	if err != nil {
		return nil, err
	}
	withShell, err := addLayer(image, content, "barnabas shell "+version)
	if err != nil {
		return nil, err
	}
	file, err := withShell.ConfigFile()
	if err != nil {
		return nil, err
	}
	file = file.DeepCopy()
	file.Config.Entrypoint, file.Config.Cmd = nil, file.Config.Entrypoint // who names a command gets that, and not the broker
	// That command may be no broker, or a script that sets variables which the check would not see.
	file.Config.Healthcheck = nil
	withShell, err = mutate.ConfigFile(withShell, file)
	return []v1.Image{image, withShell}, err
}

//go:embed testcontainers
var testcontainers embed.FS

// shellFiles is the layer that makes the second tag of the first.
func shellFiles(shell, license []byte) ([]byte, error) {
	b := newLayer()
	for _, d := range []string{"bin", "usr/sbin", "etc/confluent", "etc/kafka", "etc/kafka/docker"} {
		b.dir(d, 0o755, userID)
	}
	b.add(tar.Header{Name: "bin/bash", Mode: 0o755}, shell)
	b.add(tar.Header{Name: "licenses/shell", Mode: 0o644}, license)
	for _, command := range []string{"sh", "cat", "chmod", "cp", "cut", "find", "hostname", "ls", "mkdir", "mv", "nc", "rm", "sed", "sleep", "tar", "touch"} {
		b.link("bin/"+command, "bash")
	}
	file := func(path, source string) {
		content, err := testcontainers.ReadFile("testcontainers/" + source)
		b.fail(err)
		b.add(tar.Header{Name: path, Mode: 0o755, Uid: userID}, content) // start-up scripts change some
	}
	file("etc/kafka/docker/run", "kafka-run")
	file("usr/bin/zookeeper-server-start", "zookeeper-server-start")
	b.dir("etc/confluent/docker", 0o755, userID)
	scripts, err := fs.ReadDir(testcontainers, "testcontainers/confluent")
	b.fail(err)
	for _, s := range scripts {
		file("etc/confluent/docker/"+s.Name(), "confluent/"+s.Name())
	}
	return b.bytes()
}

func compressedSize(image v1.Image) (int64, error) {
	layers, err := image.Layers()
	if err != nil {
		return 0, err
	}
	total := int64(0)
	for _, l := range layers {
		size, err := l.Size()
		if err != nil {
			return 0, err
		}
		total += size
	}
	return total, nil
}
