//go:build peers

package deploy_test

import (
	"bytes"
	"crypto/sha256"
	"debug/buildinfo"
	"debug/elf"
	"debug/macho"
	"debug/pe"
	"encoding/json"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

var (
	releaseVersion = flag.String("release", "", "the version that make release has written to dist/, such as 1.2.3")
	releaseImage   = flag.String("release.image", "", "the IMAGE that make release was given")
)

// target is a platform that a release has a program for, and what the formats of packages call it.
type target struct {
	system, arch string // Go's names
	rpm          string
	wheel        string // one of its tags
	npm          string
}

var (
	linuxTargets = []target{
		{"linux", "amd64", "x86_64", "manylinux2014_x86_64", "linux-x64"},
		{"linux", "arm64", "aarch64", "manylinux2014_aarch64", "linux-arm64"},
	}
	allTargets = append(slices.Clone(linuxTargets),
		target{"darwin", "amd64", "", "macosx_12_0_x86_64", "darwin-x64"},
		target{"darwin", "arm64", "", "macosx_12_0_arm64", "darwin-arm64"},
		target{"windows", "amd64", "", "win_amd64", "win32-x64"})
)

func (p target) String() string { return p.system + "-" + p.arch }

// fileName returns the name of the program.
func (p target) fileName() string {
	if p.system == "windows" {
		return "barnabas.exe"
	}
	return "barnabas"
}

// command returns the words that start a program for Linux on this machine.
func (p target) command(program string) []string {
	if p.arch == "arm64" {
		return []string{"qemu-aarch64", program}
	}
	return []string{program}
}

// release is the directory that `make release` has written.
type release struct {
	dir, version string
	unpacked     string          // has the contents of the archives
	tested       map[string]bool // paths of the files that a test has asked for
}

// TestRelease installs and starts each thing that `make release` has written. Programs for arm64 are started by QEMU.
// Those for macOS and Windows cannot be started: they are unpacked, and their format is checked. The chart is rendered, and not
// installed; TestKubernetesGuide does that.
func TestRelease(t *testing.T) {
	if *releaseVersion == "" {
		t.Skip("make release-test runs it")
	}
	if !regexp.MustCompile(`^\d+\.\d+\.\d+$`).MatchString(*releaseVersion) {
		t.Fatalf("VERSION is %s, and not the number of a release such as 1.2.3", *releaseVersion)
	}
	if os.Geteuid() != 0 || runtime.GOARCH != "amd64" {
		t.Fatal("the test needs root on amd64")
	}
	if err := tools.Install(os.Stderr, "qemu-aarch64", "runc", "kcat", "dpkg-deb", "rpm", "python3", "pip", "node", "npm", "javac", "mvn"); err != nil {
		t.Fatal(err)
	}
	dir, err := filepath.Abs("../dist")
	if err != nil {
		t.Fatal(err)
	}
	r := &release{dir: dir, version: *releaseVersion, unpacked: t.TempDir(), tested: map[string]bool{}}
	forEach := func(name string, targets []target, test func(*testing.T, target)) {
		for _, p := range targets {
			t.Run(name+"/"+p.String(), func(t *testing.T) { test(t, p) })
		}
	}
	forEach("archive", allTargets, r.testArchive) // first: all other programs are compared with these
	forEach("fips", linuxTargets, r.testFIPS)
	forEach("deb", linuxTargets, r.testDeb)
	forEach("rpm", linuxTargets, r.testRPM)
	forEach("image", linuxTargets, r.testImages)
	forEach("wheel", allTargets, r.testWheel)
	forEach("npm", allTargets, r.testNPM)
	t.Run("jar", r.testJar)
	t.Run("layout", r.testImageLayout)
	t.Run("chart", r.testChart)
	t.Run("sbom", r.testSBOM)
	t.Run("image sbom", r.testImageSBOMs)
	t.Run("debian sources", r.testDebianSources)
	t.Run("skopeo", r.testSkopeoKeepsDigests)
	t.Run("workflow", r.testWorkflowPushesEveryTag)
	t.Run("checksums", r.testChecksums)
	t.Run("nothing else", r.testNothingElse)
}

// file returns the path of the one file that matches a pattern, in which VERSION stands for the version, and notes it as tested.
func (r *release) file(t *testing.T, pattern string) string {
	t.Helper()
	paths, _ := filepath.Glob(filepath.Join(r.dir, strings.ReplaceAll(pattern, "VERSION", r.version)))
	if len(paths) != 1 {
		t.Fatalf("dist/ has %d files %s, want 1", len(paths), pattern)
	}
	r.tested[paths[0]] = true
	return paths[0]
}

// program returns the path of the program from an archive.
func (r *release) program(p target) string {
	return filepath.Join(r.unpacked, "barnabas-"+r.version+"-"+p.String(), p.fileName())
}

// checkSameProgram compares an installed program with that of the archive.
func (r *release) checkSameProgram(t *testing.T, p target, path string) {
	t.Helper()
	if !bytes.Equal(read(t, path), read(t, r.program(p))) {
		t.Errorf("%s is not the program of the archive for %s", path, p)
	}
}

func read(t *testing.T, path string) []byte {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

func unzip(t *testing.T, archive, dir string) {
	t.Helper()
	run(t, "python3", "-m", "zipfile", "--extract", archive, dir)
}

func (r *release) testArchive(t *testing.T, p target) {
	if p.system == "windows" {
		unzip(t, r.file(t, "barnabas-VERSION-"+p.String()+".zip"), r.unpacked)
	} else {
		run(t, "tar", "--extract", "--directory", r.unpacked, "--file", r.file(t, "barnabas-VERSION-"+p.String()+".tar.gz"))
	}
	program := r.program(p)
	read(t, filepath.Join(filepath.Dir(program), "LICENSE"))
	if got, err := formatOf(program, p.system); got != p.arch {
		t.Fatalf("the program is for %q, want %s: %v", got, p.arch, err)
	}
	if p.system != "linux" {
		t.Log("not started: only the format is checked")
		return
	}
	r.checkServes(t, p.command(program))
}

// validatedModule is what a program with the validated module prints as its version, and logs at its start.
const validatedModule = "FIPS 140-3 mode: on, Go Cryptographic Module v1.0"

// fipsProgram returns the path of the program from an archive for FIPS 140-3.
func (r *release) fipsProgram(p target) string {
	return filepath.Join(filepath.Dir(r.program(p))+"-fips", p.fileName())
}

func (r *release) testFIPS(t *testing.T, p target) {
	run(t, "tar", "--extract", "--directory", r.unpacked, "--file", r.file(t, "barnabas-VERSION-"+p.String()+"-fips.tar.gz"))
	command := p.command(r.fipsProgram(p))
	if got := run(t, command[0], append(command[1:], "version")...); !strings.Contains(got, validatedModule) {
		t.Errorf("the version is %q", got)
	}
	r.checkServes(t, command)
}

// formatOf returns the architecture of a program in the format of an operating system, or "" for another one.
func formatOf(program, system string) (string, error) {
	f, err := os.Open(program)
	if err != nil {
		return "", err
	}
	defer f.Close()
	switch system {
	case "darwin":
		file, err := macho.NewFile(f)
		if err != nil {
			return "", err
		}
		return map[macho.Cpu]string{macho.CpuAmd64: "amd64", macho.CpuArm64: "arm64"}[file.Cpu], nil
	case "windows":
		file, err := pe.NewFile(f)
		if err != nil {
			return "", err
		}
		return map[uint16]string{pe.IMAGE_FILE_MACHINE_AMD64: "amd64"}[file.Machine], nil
	}
	file, err := elf.NewFile(f)
	if err != nil {
		return "", err
	}
	return map[elf.Machine]string{elf.EM_X86_64: "amd64", elf.EM_AARCH64: "arm64"}[file.Machine], nil
}

// checkServes starts a broker by a command, writes a record, reads it, and stops the broker.
func (r *release) checkServes(t *testing.T, command []string) {
	t.Helper()
	barnabas := func(args ...string) string { return run(t, command[0], slices.Concat(command[1:], args)...) }
	if got := barnabas("version"); !strings.HasPrefix(got, "barnabas "+r.version+"\n") {
		t.Errorf("the version is %q", got)
	}
	dir := t.TempDir()
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	address := peers.HoldAddress(t)
	broker := exec.Command(command[0], slices.Concat(command[1:], []string{"start", "--override", "log.dirs=" + filepath.Join(dir, "data"),
		"--override", "listeners=PLAINTEXT://" + address, "--override", "barnabas.admin.listener="})...)
	broker.Stdout, broker.Stderr = log, log
	if err := broker.Start(); err != nil {
		t.Fatal(err)
	}
	defer broker.Process.Kill()
	waitForPort(t, address, log.Name())
	barnabas("produce", "greetings", "hello", "--bootstrap-server", address)
	if got := run(t, "kcat", "-b", address, "-t", "greetings", "-C", "-e", "-q"); got != "hello\n" {
		t.Errorf("read %q", got)
	}
	broker.Process.Signal(syscall.SIGTERM)
	if err := broker.Wait(); err != nil {
		t.Errorf("the broker exited with %v\n%s", err, read(t, log.Name()))
	}
}

func (r *release) testDeb(t *testing.T, p target) {
	r.checkPackage(t, p, r.file(t, "barnabas_VERSION_"+p.arch+".deb"), "dpkg --force-architecture -i")
}

func (r *release) testRPM(t *testing.T, p target) {
	r.checkPackage(t, p, r.file(t, "barnabas-VERSION-1."+p.rpm+".rpm"), "rpm --force-debian --nodeps --ignorearch -i")
}

// checkPackage installs a package in a copy of this machine's file system, and starts the broker as its unit does.
func (r *release) checkPackage(t *testing.T, p target, path, install string) {
	needOverlay(t)
	script := fmt.Sprintf(overlay+`
cp '%s' root/package
cp '%s' root/expected
cat > root/test <<'END'
set -e
%s /package
cmp /usr/bin/barnabas /expected
barnabas='%s'
export BARNABAS_BOOTSTRAP=127.0.0.1:%d
setpriv --reuid barnabas --regid barnabas --clear-groups $barnabas start /etc/barnabas/server.properties \
	--override listeners=PLAINTEXT://$BARNABAS_BOOTSTRAP --override barnabas.admin.listener= &
trap 'kill $! 2> /dev/null || true' EXIT
until $barnabas topic list > /dev/null 2>&1; do kill -0 $!; sleep 0.1; done
$barnabas produce -q greetings hello
record=$($barnabas consume greetings --from-beginning --exit)
test "$record" = hello
kill $!
wait $!
END
chroot root sh /test
`, t.TempDir(), path, r.program(p), install, strings.Join(p.command("/usr/bin/barnabas"), " "), peers.HoldPort(t))
	run(t, "unshare", "--mount", "--propagation", "private", "sh", "-c", script)
}

// testChart renders the chart with Helm itself. It must install the tag that the images have.
func (r *release) testChart(t *testing.T) {
	chart := r.file(t, "barnabas-VERSION.tgz")
	helm := filepath.Join(tools.FromCondaForge(t, "kubernetes-helm"), "helm")
	run(t, helm, "lint", "--strict", chart, "--set", "security.enabled=true")
	if about := run(t, helm, "show", "chart", chart); !strings.Contains(about, "\nversion: "+r.version+"\n") {
		t.Errorf("the chart has another version:\n%s", about)
	}
	want := "barnabas:" + r.version + "-minimal"
	if *releaseImage != "" {
		want = *releaseImage + ":" + r.version + "-minimal"
	}
	for _, replicas := range []string{"1", "3"} {
		manifests := run(t, helm, "template", "barnabas", chart, "--set", "security.enabled=true,replicas="+replicas)
		images := regexp.MustCompile(`(?m)^\s+image: "(.*)"$`).FindAllStringSubmatch(manifests, -1)
		if len(images) == 0 {
			t.Errorf("the manifests name no image:\n%s", manifests)
		}
		for _, image := range images {
			if image[1] != want {
				t.Errorf("the chart installs %s, want %s", image[1], want)
			}
		}
	}
}

func (r *release) testSBOM(t *testing.T) {
	var programs []string
	for _, p := range allTargets {
		programs = append(programs, r.program(p))
	}
	r.checkSBOM(t, "barnabas-VERSION.cdx.json", programs)
}

type component struct{ Name, Version string }

// checkSBOM compares a list with what the linker has noted in the programs, and with the packages of an image.
func (r *release) checkSBOM(t *testing.T, file string, programs []string, packages ...component) {
	var sbom struct {
		BOMFormat  string
		Metadata   struct{ Component component }
		Components []component
	}
	if err := json.Unmarshal(read(t, r.file(t, file)), &sbom); err != nil {
		t.Fatal(err)
	}
	if sbom.BOMFormat != "CycloneDX" || sbom.Metadata.Component != (component{"github.com/barnabas-broker/barnabas", r.version}) {
		t.Errorf("the list is %q of %v", sbom.BOMFormat, sbom.Metadata.Component)
	}
	linked := map[component]bool{}
	for _, program := range programs {
		info, err := buildinfo.ReadFile(program)
		if err != nil {
			t.Fatal(err)
		}
		linked[component{"std", strings.TrimPrefix(info.GoVersion, "go")}] = true
		for _, m := range info.Deps {
			linked[component{m.Path, m.Version}] = true
		}
		for _, s := range info.Settings {
			if s.Key == "GOFIPS140" {
				linked[component{"golang.org/fips140", s.Value}] = true
			}
		}
	}
	for _, p := range packages {
		if !slices.Contains(sbom.Components, p) {
			t.Errorf("%v is in an image, and not listed", p)
		}
	}
	for _, c := range sbom.Components {
		if !linked[c] && !slices.Contains(packages, c) {
			t.Errorf("%v is listed twice, or is in no program", c)
		}
		delete(linked, c)
	}
	for c := range linked {
		t.Errorf("%v is in a program, and not listed", c)
	}
}

// testChecksums expects a line for each file of the release page. That page has no directories, so the layout of the images has none.
func (r *release) testChecksums(t *testing.T) {
	sums, signature := r.file(t, "SHA256SUMS"), filepath.Join(r.dir, "SHA256SUMS.asc")
	if _, err := os.Stat(signature); err == nil {
		r.file(t, "SHA256SUMS.asc")
		t.Log("the signature is not verified: the test has no key. The tests of deploy/release verify one")
	}
	entries, err := os.ReadDir(r.dir)
	if err != nil {
		t.Fatal(err)
	}
	var want strings.Builder
	for _, e := range entries {
		if path := filepath.Join(r.dir, e.Name()); !e.IsDir() && path != sums && path != signature {
			fmt.Fprintf(&want, "%x  %s\n", sha256.Sum256(read(t, path)), e.Name())
		}
	}
	if got := string(read(t, sums)); got != want.String() {
		t.Errorf("SHA256SUMS is\n%swant\n%s", got, &want)
	}
}

func (r *release) testNothingElse(t *testing.T) {
	err := filepath.WalkDir(r.dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() && !r.tested[path] {
			t.Errorf("no test has used %s", path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
