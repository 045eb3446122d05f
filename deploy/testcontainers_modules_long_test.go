//go:build long

package deploy_test

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

// The Kafka modules of Testcontainers start the image with their own scripts. Podman
// serves them in Docker's place.
func TestTestcontainersModulesStartTheImage(t *testing.T) {
	tools.Need(t, "pip", "mvn", "java")
	p, archive, image := podmanWithImage(t), archiveOfImage(t), defaultImage
	t.Run("docs", func(t *testing.T) { p.runDocumented(t, archive) })
	t.Run("Go", func(t *testing.T) {
		cmd := exec.Command("go", "run", ".", image)
		cmd.Dir = "testcontainers/go"
		p.serve(t, cmd, 1)
	})
	t.Run("Python", func(t *testing.T) {
		libs := installed(t, "testcontainers-python-4.15.0", "pip", "install", "-q", "--target", ".", "testcontainers==4.15.0", "packaging")
		for _, args := range [][]string{{image}, {"localhost/barnabas:7.9.0", "kraft"}} {
			cmd := exec.Command("python3", append([]string{"testcontainers/kafka.py"}, args...)...)
			cmd.Env = append(os.Environ(), "PYTHONPATH="+libs)
			p.serve(t, cmd, 1)
		}
	})
	t.Run("Java", func(t *testing.T) {
		pom, err := filepath.Abs("testcontainers/pom.xml")
		if err != nil {
			t.Fatal(err)
		}
		libs := installed(t, "testcontainers-java-2.0.2", "mvn", "-q", "-B", "-f", pom, "dependency:copy-dependencies", "-DoutputDirectory=${user.dir}")
		p.serve(t, exec.Command("java", "-cp", filepath.Join(libs, "*"), "testcontainers/Kafka.java", image), 3)
	})
}

// podmanWithImage starts Podman, and loads the image.
func podmanWithImage(t *testing.T) *podman {
	tools.Need(t, "podman", "netavark", "runc", "iptables", "kcat")
	if os.Geteuid() != 0 {
		t.Skip("podman needs root to forward ports")
	}
	p := startPodman(t)
	archive := archiveOfImage(t)
	p.output(t, "load", "-q", "-i", archive)
	// A container may lack what containers in it need.
	if out, err := p.command("run", "--rm", "-p", "127.0.0.1::9092", "--entrypoint", "/bin/sh", defaultImage, "-c", "true").CombinedOutput(); err != nil {
		t.Skipf("podman runs no container with a forwarded port here: %v\n%s", err, out)
	}
	p.output(t, "tag", defaultImage, "localhost/barnabas:7.9.0") // the modules for Python and Node.js take the tag for Confluent's version
	return p
}

// runDocumented runs the docker commands of docs/guides/install.md as they stand there, but for the file, the tag and the port of the host.
func (p *podman) runDocumented(t *testing.T, archive string) {
	text, err := os.ReadFile("../docs/guides/install.md")
	if err != nil {
		t.Fatal(err)
	}
	container := ""
	for line := range strings.Lines(string(text)) {
		command, isDocker := strings.CutPrefix(line, "docker ")
		if !isDocker {
			continue
		}
		command, _, _ = strings.Cut(command, "#")
		args := strings.Fields(strings.NewReplacer("dist/barnabas-image-amd64.tar", archive,
			"barnabas:TAG", defaultImage, "127.0.0.1:9092:9092", "127.0.0.1::9092").Replace(command))
		if args[0] == "run" {
			args = append([]string{"run", "-d"}, args[1:]...)
		}
		out, err := p.command(args...).Output()
		if err != nil {
			t.Fatalf("docker %s: %v\n%s", command, err, out)
		}
		if args[0] == "run" {
			container = strings.TrimSpace(string(out))
		}
	}
	if container == "" {
		t.Fatal("docs/guides/install.md runs no container")
	}
	defer p.command("rm", "-f", "-t", "0", container).Run()
	address, err := p.command("port", container, "9092").Output()
	if err != nil {
		t.Fatal(err)
	}
	err = testkit.Poll(t.Context(), "the container to serve", func() bool {
		out, _ := exec.Command("kcat", "-b", strings.TrimSpace(string(address)), "-L", "-m", "1").Output()
		return bytes.Contains(out, []byte("1 brokers"))
	}, testkit.Within(2*time.Minute), testkit.Every(100*time.Millisecond))
	if err != nil {
		log, _ := p.command("logs", container).CombinedOutput()
		t.Errorf("%v\n%s", err, log)
	}
}

// installed is the directory that an installation fills. It is kept with what other tests install.
func installed(t *testing.T, name string, install ...string) string {
	t.Helper()
	cache := os.Getenv("BARNABAS_CACHE")
	if cache == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			t.Fatal(err)
		}
		cache = filepath.Join(home, ".cache/barnabas-tests")
	}
	dir := filepath.Join(cache, name)
	if _, err := os.Stat(dir); err == nil {
		return dir
	}
	scratch := dir + fmt.Sprintf(".%d", os.Getpid())
	if err := os.MkdirAll(scratch, 0o755); err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(scratch)
	cmd := exec.Command(install[0], install[1:]...)
	cmd.Dir = scratch
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", strings.Join(install, " "), err, out)
	}
	if err := os.Rename(scratch, dir); err != nil {
		t.Fatal(err)
	}
	return dir
}

// podman is a service that speaks Docker's protocol, with images and containers of its own.
type podman struct {
	global []string
	env    []string
}

func startPodman(t *testing.T) *podman {
	dir, err := os.MkdirTemp("", "podman") // which rejects paths as long as those of TempDir
	if err != nil {
		t.Fatal(err)
	}
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		t.Fatal(err)
	}
	// Its defaults are limits that a container of a container may not set.
	conf := fmt.Sprintf("[containers]\ndefault_ulimits = [\"nofile=%d:%d\", \"nproc=4096:4096\"]\n[engine]\n"+
		"cgroup_manager = \"cgroupfs\"\nevents_logger = \"file\"\nruntime = \"runc\"\n",
		min(files.Max, 4096), min(files.Max, 4096))
	if err := os.WriteFile(filepath.Join(dir, "containers.conf"), []byte(conf), 0o644); err != nil {
		t.Fatal(err)
	}
	socket := filepath.Join(dir, "docker.sock")
	p := &podman{global: []string{"--root", filepath.Join(dir, "root"), "--runroot", filepath.Join(dir, "run")},
		env: append(os.Environ(), "CONTAINERS_CONF="+filepath.Join(dir, "containers.conf"), "DOCKER_HOST=unix://"+socket,
			"TESTCONTAINERS_RYUK_DISABLED=true", "TESTCONTAINERS_CHECKS_DISABLE=true",
			"TESTCONTAINERS_HOST_OVERRIDE=127.0.0.1", "TESTCONTAINERS_CONNECTION_MODE=docker_host")}
	service := p.command("system", "service", "-t", "0", "unix://"+socket)
	var log bytes.Buffer
	service.Stderr = &log
	if err := service.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		p.command("rm", "-af", "-t", "0").Run()
		p.command("rmi", "-af").Run()
		service.Process.Kill()
		service.Wait()
		syscall.Unmount(filepath.Join(dir, "root/overlay"), 0)
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	hasSocket := func() error {
		_, err := os.Stat(socket)
		return err
	}
	if testkit.Poll(t.Context(), "the socket of podman", hasSocket) == nil {
		return p
	}
	service.Process.Kill()
	service.Wait()
	t.Fatalf("podman does not serve\n%s", log.String())
	return nil
}

func (p *podman) command(args ...string) *exec.Cmd {
	cmd := exec.Command("podman", append(p.global, args...)...)
	cmd.Env = p.env
	return cmd
}

// serve runs a program that starts brokers, one after the other, and prints the address of each. It writes a
// record to each, reads it, and has the program go on.
func (p *podman) serve(t *testing.T, cmd *exec.Cmd, brokers int) {
	t.Helper()
	env := p.env
	if cmd.Env != nil {
		env = append(cmd.Env, p.env[len(os.Environ()):]...)
	}
	cmd.Env = env
	var messages strings.Builder
	cmd.Stderr = &messages
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(stdout)
	for range brokers {
		if !lines.Scan() {
			break
		}
		address := lines.Text()
		produce := exec.Command("kcat", "-b", address, "-t", "events", "-P")
		produce.Stdin = strings.NewReader("hello\n")
		if out, err := produce.CombinedOutput(); err != nil {
			t.Errorf("produce to %s: %v\n%s", address, err, out)
		}
		if records := run(t, "kcat", "-b", address, "-t", "events", "-C", "-e", "-q"); records != "hello\n" {
			t.Errorf("read %q", records)
		}
		brokers--
		io.WriteString(stdin, "\n")
	}
	stdin.Close()
	if err := cmd.Wait(); err != nil || brokers > 0 {
		t.Errorf("%s: %v, %d brokers are missing\n%s", strings.Join(cmd.Args, " "), err, brokers, messages.String())
	}
}
