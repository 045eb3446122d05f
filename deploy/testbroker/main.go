// Command testbroker writes the packages of `barnabas test-broker` for Python, Node.js and Java. Each has the program inside, and
// the sources in the folder python, node or java, which start the program and call its control API. docs/guides/testing.md describes their use.
package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/deploy/archive"
	"github.com/barnabas-broker/barnabas/deploy/build"
)

// platform is an operating system with a CPU architecture, and what the ecosystems call it.
type platform struct {
	system, arch  string // Go's names, which the jar uses too
	wheel         string // platform tags, separated by dots
	npmOS, npmCPU string
}

// The program is static, so one file serves Linux with any C library. Go needs macOS 12.
var platforms = []platform{
	{"linux", "amd64", "manylinux2014_x86_64.manylinux_2_17_x86_64.musllinux_1_1_x86_64", "linux", "x64"},
	{"linux", "arm64", "manylinux2014_aarch64.manylinux_2_17_aarch64.musllinux_1_1_aarch64", "linux", "arm64"},
	{"darwin", "amd64", "macosx_12_0_x86_64", "darwin", "x64"},
	{"darwin", "arm64", "macosx_12_0_arm64", "darwin", "arm64"},
	{"windows", "amd64", "win_amd64", "win32", "x64"},
}

// program is the compiled program for a platform.
type program struct {
	platform
	content []byte
}

// entry returns the program as a file in a folder of an archive.
func (p program) entry(folder string) archive.Entry {
	name := folder + "/barnabas"
	if p.system == "windows" {
		name += ".exe"
	}
	return archive.Entry{Name: name, Content: p.content, Executable: true}
}

// contents is what the packages of one ecosystem are made of.
type contents struct {
	sources  string // the folder of this program
	version  string // as git describes the commit
	license  []byte
	programs []program
}

// ecosystem is a language's form of packages.
type ecosystem struct {
	write    func(c contents, dir string) error
	suffixes []string // of the files that it writes
}

var ecosystems = map[string]ecosystem{
	"python": {writeWheels, []string{".whl"}},
	"npm":    {writeNPMPackages, []string{".tgz"}},
	"maven":  {writeJar, []string{".jar", ".pom"}},
}

type options struct {
	source, out, version string
	platforms, program   string
}

func main() {
	var o options
	flag.StringVar(&o.source, "source", "..", "root of the Barnabas repository")
	flag.StringVar(&o.out, "out", "../dist", "directory to write to")
	flag.StringVar(&o.version, "version", "devel", "version of the release")
	flag.StringVar(&o.platforms, "platforms", "", "such as linux/amd64,darwin/arm64, or all; this machine's if empty")
	flag.StringVar(&o.program, "program", "", "the program for one platform, if it is built already")
	flag.Parse()
	if err := run(o, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "testbroker:", err)
		os.Exit(1)
	}
}

// run writes the packages of the ecosystems with these names, and removes those of other versions and platforms.
func run(o options, names []string) error {
	if len(names) == 0 || slices.ContainsFunc(names, func(name string) bool { return ecosystems[name].write == nil }) {
		return errors.New("the arguments are one or more of python, npm and maven")
	}
	license, err := build.License(o.source)
	if err != nil {
		return err
	}
	programs, err := compile(o)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(o.out, 0o755); err != nil {
		return err
	}
	c := contents{sources: filepath.Join(o.source, "deploy/testbroker"), version: o.version, license: license, programs: programs}
	for _, name := range names {
		for _, suffix := range ecosystems[name].suffixes {
			old, _ := filepath.Glob(filepath.Join(o.out, "barnabas?test?broker-*"+suffix))
			for _, path := range old {
				if err := os.Remove(path); err != nil {
					return err
				}
			}
		}
		if err := ecosystems[name].write(c, o.out); err != nil {
			return err
		}
	}
	return nil
}

// compile returns the program for each platform that the options name.
func compile(o options) ([]program, error) {
	names := strings.Split(cmp.Or(o.platforms, runtime.GOOS+"/"+runtime.GOARCH), ",")
	if o.platforms == "all" {
		names = nil
		for _, p := range platforms {
			names = append(names, p.system+"/"+p.arch)
		}
	}
	if o.program != "" && len(names) > 1 {
		return nil, errors.New("a program that is built already is for one platform")
	}
	scratch, err := os.MkdirTemp("", "barnabas-test-broker")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(scratch) //nolint:errcheck // temporary files
	var programs []program
	for _, name := range names {
		i := slices.IndexFunc(platforms, func(p platform) bool { return p.system+"/"+p.arch == name })
		if i < 0 {
			return nil, fmt.Errorf("there are no packages for %q; platforms are linux and darwin with amd64 or arm64, and windows/amd64", name)
		}
		p, path := program{platform: platforms[i]}, o.program
		if path == "" {
			path = filepath.Join(scratch, p.system+"-"+p.arch)
			if err := build.BinaryFor(o.source, p.system, p.arch, o.version, path); err != nil {
				return nil, err
			}
		}
		if p.content, err = os.ReadFile(path); err != nil {
			return nil, err
		}
		programs = append(programs, p)
	}
	return programs, nil
}

var (
	releaseTag      = regexp.MustCompile(`^v?(\d+\.\d+\.\d+)$`)
	notAlphanumeric = regexp.MustCompile(`[^0-9a-z]+`)
)

// versionOr returns the number of a release. For any other commit it returns development, with COMMIT replaced by
// the letters and digits of git's description: the ecosystems differ in how they write such versions.
func (c contents) versionOr(development string) string {
	if m := releaseTag.FindStringSubmatch(c.version); m != nil {
		return m[1]
	}
	return strings.Replace(development, "COMMIT", "g"+notAlphanumeric.ReplaceAllString(strings.ToLower(c.version), ""), 1)
}
