package cli

import (
	"cmp"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/base/textfile"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
)

func certCommand() *command {
	return &command{name: "cert", summary: "make certificates for development and tests, with client configurations", sub: []*command{
		certCACommand(), certServerCommand(), certClientCommand(), certShowCommand(),
	}}
}

const certDetail = `
This certificate authority is only for development and tests: its key is stored unencrypted in the directory. Any
program that can read the key can impersonate any client or broker.`

// Names of the files in a certificate directory.
const (
	caFile        = "ca.pem"
	caKeyFile     = "ca-key.pem"
	caStoreFile   = "ca.p12"
	passwordFile  = "password.txt"
	defaultCADir  = "certs"
	caDefaultName = "Barnabas development CA"
)

// certDir is a directory of certificates.
type certDir struct {
	dir   string
	force bool
	wrote []string
}

func (d *certDir) addFlags(f *cmdline.FlagSet) {
	f.String(&d.dir, "dir", 'd', "DIR", "directory of the certificate files (default: "+defaultCADir+")")
	f.NotURL()
	f.Bool(&d.force, "force", 0, "overwrite existing files")
}

func (d *certDir) path(name string) string { return filepath.Join(d.dir, name) }

// write writes one file. A secret file is readable only by its owner.
func (d *certDir) write(file certFile) error {
	mode, flag := fs.FileMode(0o644), os.O_WRONLY|os.O_CREATE|os.O_EXCL
	if file.secret {
		mode = 0o600
	}
	if d.force {
		flag = os.O_WRONLY | os.O_CREATE | os.O_TRUNC
	}
	f, err := os.OpenFile(d.path(file.name), flag, mode)
	if errors.Is(err, fs.ErrExist) {
		return &session.Failure{What: d.path(file.name) + " already exists", Advice: "--force overwrites it."}
	}
	if err != nil {
		return &session.Failure{What: "cannot write", Cause: err}
	}
	d.wrote = append(d.wrote, d.path(file.name))
	_, err = f.WriteString(file.content)
	return errors.Join(err, f.Close())
}

// writeAll writes files until one fails.
func (d *certDir) writeAll(files ...certFile) error {
	for _, f := range files {
		if err := d.write(f); err != nil {
			return err
		}
	}
	return nil
}

// load reads the key and certificate of the certificate authority (CA).
func (d *certDir) load() (*tlsconf.DevCA, error) {
	d.dir = cmp.Or(d.dir, defaultCADir)
	key, err := textfile.Read(d.path(caKeyFile), textfile.MaxBytes, textfile.AsIs)
	if err != nil {
		return nil, &session.Failure{What: "there is no certificate authority in " + d.dir, Cause: err, Advice: "`barnabas cert ca` makes one."}
	}
	chain, err := textfile.Read(d.path(caFile), textfile.MaxBytes, textfile.AsIs)
	if err != nil {
		return nil, &session.Failure{What: "cannot read the authority", Cause: err}
	}
	ca, err := tlsconf.LoadDevCA(tlsconf.PEMPair{Key: key, Chain: chain}, nil)
	if err != nil {
		return nil, &session.Failure{What: "cannot use the authority in " + d.dir, Cause: err}
	}
	return ca, nil
}

// password returns the password that all PKCS12 stores in the directory share.
func (d *certDir) password() (string, error) {
	data, err := textfile.Read(d.path(passwordFile), textfile.MaxBytes, textfile.AsIs)
	if err != nil {
		return "", &session.Failure{What: "cannot read the password of the stores", Cause: err}
	}
	return strings.TrimSpace(string(data)), nil
}

func (e *env) showFiles(d *certDir) error {
	return e.reportDone(map[string][]string{"files": d.wrote}, "wrote "+strings.Join(d.wrote, "\nwrote "))
}

func certCACommand() *command {
	var d certDir
	name := caDefaultName
	return &command{
		name: "ca", summary: "Make a certificate authority for development",
		detail: certDetail + "\nIt writes ca.pem (the certificate that clients and brokers trust), " +
			"ca.p12 (the same for older Java clients),\nca-key.pem (the key) and password.txt (the password of all PKCS12 stores).",
		flags: func(f *cmdline.FlagSet) {
			d.addFlags(f)
			f.String(&name, "name", 0, "NAME", "the authority's common name (default: "+caDefaultName+")")
		},
		run: func(e *env, _ []string) error {
			if _, err := d.makeAuthority(name); err != nil {
				return err
			}
			return e.showFiles(&d)
		},
	}
}

// makeAuthority creates a certificate authority. It writes the CA's key and certificate, a PKCS12 trust store that contains
// the certificate, and a file with the password of that store.
func (d *certDir) makeAuthority(name string) (*tlsconf.DevCA, error) {
	d.dir = cmp.Or(d.dir, defaultCADir)
	if err := os.MkdirAll(d.dir, 0o755); err != nil {
		return nil, &session.Failure{What: "cannot make the directory", Cause: err}
	}
	ca, err := tlsconf.NewDevCA(name, nil)
	if err != nil {
		return nil, err
	}
	pair, err := ca.Pair()
	if err != nil {
		return nil, err
	}
	password := rand.Text()
	store, err := tlsconf.TruststorePKCS12(ca.Certificate(), "ca", password)
	if err != nil {
		return nil, err
	}
	return ca, d.writeAll(certFile{caKeyFile, string(pair.Key), true}, certFile{caFile, string(ca.Certificate()), false},
		certFile{passwordFile, password + "\n", true}, certFile{caStoreFile, string(store), false})
}

// certFlags are the flags of the commands that issue certificates.
type certFlags struct {
	certDir
	days         int32
	organization string
}

func (c *certFlags) addFlags(f *cmdline.FlagSet) {
	c.certDir.addFlags(f)
	f.Int32(&c.days, "days", 0, "N", "days for which the certificate is valid (default: 365)")
	f.String(&c.organization, "organization", 0, "NAME", "organization (O) in the certificate's subject")
}

// issue creates a certificate and writes it, with its key and chain, to two files: NAME.pem, and NAME.p12 for older Java
// clients. NAME is the argument file.
func (c *certFlags) issue(file string, want tlsconf.DevCertificate) error {
	ca, err := c.load()
	if err != nil {
		return err
	}
	password, err := c.password()
	if err != nil {
		return err
	}
	want.Organization = c.organization
	if c.days != 0 {
		if c.days < 0 {
			return cmdline.Usagef("--days must be at least 1")
		}
		want.Validity = time.Duration(c.days) * 24 * time.Hour
	}
	pair, err := ca.Issue(want)
	if err != nil {
		return err
	}
	store, err := pair.PKCS12(strings.ToLower(file), password)
	if err != nil {
		return err
	}
	return c.writeAll(certFile{file + ".pem", string(pair.Joined()), true}, certFile{file + ".p12", string(store), true})
}

// checkPlainFileName returns an error if name is not a plain file name, so that no file is written outside the directory.
func checkPlainFileName(name string) error {
	if name == "" || strings.ContainsAny(name, "/\\\x00\n") || strings.HasPrefix(name, ".") {
		return cmdline.Usagef("%q cannot be the name of a file", name)
	}
	return nil
}

func certServerCommand() *command {
	var c certFlags
	name := ""
	return &command{
		name: "server", args: "HOST...", minArgs: 1, maxArgs: -1, summary: "Make a broker's certificate",
		detail: certDetail + "\nList every name and address that clients connect to, including the advertised ones. " +
			"The first HOST is the common name.\nIt writes NAME.pem, NAME.p12 and NAME.properties, which has the lines to add to the broker's server.properties.",
		flags: func(f *cmdline.FlagSet) {
			c.addFlags(f)
			f.String(&name, "name", 0, "NAME", "base name of the files (default: the first HOST)")
		},
		run: func(e *env, args []string) error {
			file := cmp.Or(name, args[0])
			if err := checkPlainFileName(file); err != nil {
				return err
			}
			// The certificate is also valid for clients, because a broker connects to other brokers.
			if err := c.issue(file, tlsconf.DevCertificate{CommonName: args[0], Hosts: args, Server: true, Client: true}); err != nil {
				return err
			}
			dir, err := filepath.Abs(c.dir)
			if err != nil {
				return err
			}
			text := fmt.Sprintf("ssl.keystore.type=PEM\nssl.keystore.location=%s\nssl.truststore.type=PEM\nssl.truststore.location=%s\n",
				filepath.Join(dir, file+".pem"), filepath.Join(dir, caFile))
			if err := c.write(certFile{file + ".properties", text, false}); err != nil {
				return err
			}
			return e.showFiles(&c.certDir)
		},
	}
}

func certClientCommand() *command {
	var c certFlags
	return &command{
		name: "client", args: "NAME", minArgs: 1, maxArgs: 1, summary: "Make a client's certificate, with configurations for clients of several languages",
		detail: certDetail +
			"\nIt writes NAME.pem and NAME.p12, and configurations that connect with it by security.protocol=SSL: " +
			"NAME.properties for Java and for\n--command-config, NAME-p12.properties for Java before Kafka 3.3, " +
			"NAME-librdkafka.properties, NAME.go, NAME.py. The broker sees CN=NAME.",
		run: func(e *env, args []string) error {
			if err := checkPlainFileName(args[0]); err != nil {
				return err
			}
			if err := c.issue(args[0], tlsconf.DevCertificate{CommonName: args[0], Client: true}); err != nil {
				return err
			}
			dir, err := filepath.Abs(c.dir)
			if err != nil {
				return err
			}
			password, err := c.password()
			if err != nil {
				return err
			}
			bootstrap := strings.Join(e.Addresses(), ",")
			bootstrap = cmp.Or(bootstrap, net.JoinHostPort("localhost", "9093"))
			if err := c.writeAll(clientConfigs(dir, args[0], bootstrap, password)...); err != nil {
				return err
			}
			return e.showFiles(&c.certDir)
		},
		flags: c.addFlags,
	}
}

// certificateRow is one certificate of a store.
type certificateRow struct {
	Alias   string   `json:"alias"`
	Key     bool     `json:"key"`
	Subject string   `json:"subject"` // in the form that ssl.principal.mapping.rules are matched against
	Issuer  string   `json:"issuer"`
	Hosts   []string `json:"hosts"`
	Expires string   `json:"expires"`
}

func certShowCommand() *command {
	variable, file := "", ""
	return &command{
		name: "show", args: "FILE", minArgs: 1, maxArgs: 1, summary: "Show the certificates of a PEM, PKCS12 or JKS store",
		detail: "\nSUBJECT is shown in the form that ssl.principal.mapping.rules are matched against.",
		flags: func(f *cmdline.FlagSet) {
			f.String(&file, "password-file", 0, "FILE", "read the store's password from this file")
			f.String(&variable, "password-env", 0, "NAME", "read the store's password from this environment variable")
		},
		run: func(e *env, args []string) error {
			password := ""
			if file != "" || variable != "" {
				var err error
				if password, _, err = (&passwordSource{file: file, variable: variable, isExisting: true}).read(e, "the store"); err != nil {
					return err
				}
			}
			list, err := readCertificates(args[0], password)
			if err != nil {
				return &session.Failure{What: "cannot read " + args[0], Cause: err}
			}
			return e.showCertificates(list)
		},
	}
}

func certificateHosts(c *x509.Certificate) []string {
	hosts := append([]string{}, c.DNSNames...)
	for _, a := range c.IPAddresses {
		hosts = append(hosts, a.String())
	}
	return hosts
}
