// Package tools has the one list of programs, headers and modules that the tests use beside
// Go, make and git, and installs them from Debian's or Ubuntu's packages.
//
// `make tools` installs all of them. A test that uses one has the build tag "peers", and calls Need first, which exists only with
// that tag. The package imports only the standard library, so that it runs on a machine that has nothing yet.
package tools

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// tool is one thing that tests use.
type tool struct {
	name          string // of the program, unless installed is set
	debianPackage string
	installed     func() bool // nil: whether the program is found
}

// list is every tool of every test but those of onRequest. A program that is in neither is not used in tests.
var list = []tool{
	{"ca-certificates", "ca-certificates", file("/etc/ssl/certs/ca-certificates.crt")},

	// The race detector is linked with C.
	{"gcc", "gcc", nil},
	{"C headers", "libc6-dev", file("/usr/include/stdio.h")},

	{"java", "default-jdk-headless", nil},
	{"javac", "default-jdk-headless", nil},
	{"keytool", "default-jdk-headless", nil},
	{"mvn", "maven", nil},
	{"python3", "python3", nil},
	{"pip", "python3-pip", python("import pip")},
	{"Python headers", "python3-dev", python("import os, sysconfig; os.stat(sysconfig.get_path('include') + '/Python.h')")},
	{"chromium", "chromium", nil}, // opens the console
	{"node", "nodejs", nil},
	{"npm", "npm", nil},

	{"kcat", "kcat", nil},
	{"openssl", "openssl", nil},
	{"curl", "curl", nil},
	{"jq", "jq", nil},
	{"ip", "iproute2", nil},  // network namespaces
	{"nft", "nftables", nil}, // drops packets in them
	{"promtool", "prometheus", nil},
	{"strace", "strace", nil},
	{"runc", "runc", nil},     // runs the container image
	{"podman", "podman", nil}, // serves Testcontainers in Docker's place
	{"netavark", "netavark", file("/usr/lib/podman/netavark")},
	{"iptables", "iptables", nil}, // which that needs
	{"dpkg-deb", "dpkg", nil},
	{"Debian's mirrors", "python-apt-common", file("/usr/share/python-apt/templates/Debian.info")},
	{"rpm", "rpm", nil},

	{"krb5kdc", "krb5-kdc", nil},
	{"kdb5_util", "krb5-kdc", nil},
	{"kadmin.local", "krb5-admin-server", nil},
	{"kinit", "krb5-user", nil},
	{"krb5-config", "libkrb5-dev", nil}, // kafka-python's GSSAPI is built against it
	{"Cyrus SASL GSSAPI module", "libsasl2-modules-gssapi-mit", file("/usr/lib/*/sasl2/libgssapiv2.so*", "/usr/lib*/sasl2/libgssapiv2.so*")},

	{"slapd", "slapd", nil},
	{"ldapmodify", "ldap-utils", nil},

	// librdkafka's test suite is built from source.
	{"g++", "g++", nil},
	{"OpenSSL headers", "libssl-dev", file("/usr/include/openssl/ssl.h")},
	{"Zstandard headers", "libzstd-dev", file("/usr/include/zstd.h")},
	{"LZ4 headers", "liblz4-dev", file("/usr/include/lz4.h")},
	{"SASL headers", "libsasl2-dev", file("/usr/include/sasl/sasl.h")},
	{"RapidJSON headers", "rapidjson-dev", file("/usr/include/rapidjson/document.h")},
}

// onRequest are tools that `make test-peers` does not use. [Install] installs them only by their names.
var onRequest = []tool{
	{"qemu-aarch64", "qemu-user", nil}, // starts the programs for arm64 of a release

	{"mkfs.xfs", "xfsprogs", nil},
	{"mkfs.btrfs", "btrfs-progs", nil},
	{"bindfs", "bindfs", nil},

	{"PostgreSQL", "postgresql", file(PostgreSQLPrograms + "/postgres")}, // Debezium reads it

	// A domain controller of Active Directory.
	{"Samba", "samba-ad-dc", file("/usr/lib/*/samba/ldb/samba_dsdb.so")},
	{"Samba's schema", "samba-ad-provision", file("/usr/share/samba/setup/provision.ldif")},

	{"dscreate", "389-ds-base", nil}, // sets up 389 Directory Server

	// These send the PROXY protocol.
	{"haproxy", "haproxy", nil},
	{"nginx", "nginx", nil},
	{"nginx stream module", "libnginx-mod-stream", file("/usr/lib/nginx/modules/ngx_stream_module.so")},
}

// PostgreSQLPrograms is a pattern for the directories in which Debian keeps the programs of each version of PostgreSQL.
const PostgreSQLPrograms = "/usr/lib/postgresql/*/bin"

// Names of tools that are not programs, for Need.
const (
	GSSAPIModule = "Cyrus SASL GSSAPI module" // kcat and librdkafka need it for Kerberos
)

// hasPeersTag is true in a build with the tag "peers".
var hasPeersTag bool

// CheckTag returns an error in a test that was built without the tag "peers". Code that installs another program calls it first, so that
// `make test` uses none, even on a machine that has it.
func CheckTag() error {
	if testing.Testing() && !hasPeersTag {
		return errors.New("this test uses another program than Go: its file needs `//go:build peers`, and go test needs `-tags peers`")
	}
	return nil
}

// Have says whether all of the tools are installed.
func Have(names ...string) bool { return len(find(names)) == 0 }

// Install installs those of the tools that are missing, or of all if no name is given, in one
// step. It needs to be root, or sudo.
func Install(log io.Writer, names ...string) error {
	wanted := names
	if release, _ := os.ReadFile("/etc/os-release"); len(names) == 0 && isUbuntu(string(release)) {
		for _, t := range list {
			if t.name != notOnUbuntu {
				wanted = append(wanted, t.name)
			}
		}
		if !program(notOnUbuntu) {
			fmt.Fprintf(log, "%s is left out, and the tests with it are skipped: Ubuntu has it as a snap only\n", notOnUbuntu)
		}
	}
	missing := find(wanted)
	if len(missing) == 0 {
		return nil
	}
	packages := packagesOf(missing)
	byHand := "apt-get install " + strings.Join(packages, " ")
	if _, err := exec.LookPath("apt-get"); err != nil {
		return fmt.Errorf("%s not installed, and this machine has no apt-get; on Debian and Ubuntu the packages are: %s",
			describe(missing), strings.Join(packages, " "))
	}
	var asRoot []string
	if os.Geteuid() != 0 {
		if _, err := exec.LookPath("sudo"); err != nil {
			return fmt.Errorf("%s not installed; run as root: %s", describe(missing), byHand)
		}
		asRoot = []string{"sudo"}
	}
	fmt.Fprintf(log, "installing the packages %s\n", strings.Join(packages, " "))
	apt := func(args ...string) error {
		// No questions, such as which Kerberos realm this machine belongs to.
		args = slices.Concat(asRoot, []string{"env", "DEBIAN_FRONTEND=noninteractive", "apt-get", "-q", "-o", "DPkg::Lock::Timeout=600"}, args)
		cmd := exec.Command(args[0], args[1:]...)
		cmd.Stdin = os.Stdin // sudo may ask for a password
		out, err := cmd.CombinedOutput()
		if err != nil {
			return fmt.Errorf("%s: %w\n%s", strings.Join(args, " "), err, out[max(0, len(out)-4000):])
		}
		return nil
	}
	install := append([]string{"install", "-y", "--no-install-recommends"}, packages...)
	if err := apt(install...); err != nil {
		// A new machine has no package lists yet, or old ones.
		if err := apt("update"); err != nil {
			return fmt.Errorf("%s not installed, and installing failed; run as root: %s\n%w", describe(missing), byHand, err)
		}
		if err := apt(install...); err != nil {
			return fmt.Errorf("%s not installed, and installing failed; run as root: %s\n%w", describe(missing), byHand, err)
		}
	}
	if missing := find(wanted); len(missing) > 0 {
		return fmt.Errorf("%s still not found after installing %s", describe(missing), strings.Join(packagesOf(missing), " "))
	}
	return nil
}

// notOnUbuntu is the tool that Ubuntu's packages do not have. It is a snap there, which containers cannot run.
const notOnUbuntu = "chromium"

// isUbuntu reports whether a file of the form of /etc/os-release is Ubuntu's.
func isUbuntu(release string) bool { return slices.Contains(strings.Split(release, "\n"), "ID=ubuntu") }

// find returns the tools of these names, or of all names, that are not installed.
func find(names []string) (missing []tool) {
	known := list
	if len(names) > 0 {
		known = slices.Concat(list, onRequest)
	}
	for _, name := range names {
		if !slices.ContainsFunc(known, func(t tool) bool { return t.name == name }) {
			panic("internal/testkit/tools: " + name + " is not in the list")
		}
	}
	for _, t := range known {
		if len(names) > 0 && !slices.Contains(names, t.name) {
			continue
		}
		if (t.installed == nil && !program(t.name)) || (t.installed != nil && !t.installed()) {
			missing = append(missing, t)
		}
	}
	return missing
}

// program says whether a program is found. Debian keeps some in /usr/sbin, which is not on
// the PATH of every user: then it is added to that of this process.
func program(name string) bool {
	if _, err := exec.LookPath(name); err == nil {
		return true
	}
	const sbin = "/usr/sbin"
	path := os.Getenv("PATH")
	if _, err := os.Stat(filepath.Join(sbin, name)); err != nil || slices.Contains(filepath.SplitList(path), sbin) {
		return false
	}
	os.Setenv("PATH", path+string(filepath.ListSeparator)+sbin)
	return true
}

func file(patterns ...string) func() bool {
	return func() bool {
		return slices.ContainsFunc(patterns, func(p string) bool {
			found, _ := filepath.Glob(p)
			return len(found) > 0
		})
	}
}

func python(script string) func() bool {
	return func() bool { return exec.Command("python3", "-c", script).Run() == nil }
}

func describe(missing []tool) string {
	names := make([]string, len(missing))
	for i, t := range missing {
		names[i] = t.name
	}
	if len(names) == 1 {
		return names[0] + " is"
	}
	return strings.Join(names, ", ") + " are"
}

func packagesOf(tools []tool) (packages []string) {
	for _, t := range tools {
		if !slices.Contains(packages, t.debianPackage) {
			packages = append(packages, t.debianPackage)
		}
	}
	return packages
}
