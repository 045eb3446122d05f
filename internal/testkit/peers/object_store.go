package peers

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/md5"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

// ObjectStoreKind is an S3 server, by the name of its package: Debian's for Ceph, conda-forge's for the others.
type ObjectStoreKind string

// The S3 servers. Garage is the smallest. It has no TLS, so a proxy in this process stands in front of it.
const (
	SeaweedFS ObjectStoreKind = "seaweedfs"
	Garage    ObjectStoreKind = "garage"
	MinIO     ObjectStoreKind = "minio-server"
	Ceph      ObjectStoreKind = "radosgw"
)

// KMSKeyID names the key that Ceph and MinIO have for the encryption aws:kms.
const KMSKeyID = "test-key"

const startTimeout = 2 * time.Minute

// ErrNoMicromamba means that an S3 server cannot be installed.
var ErrNoMicromamba = errors.New("micromamba is not installed, which installs S3 servers from conda-forge")

// ObjectStore is a running S3 server with one empty bucket.
type ObjectStore struct {
	*Process
	Endpoint                string // https://127.0.0.1:port
	Bucket, Region          string
	AccessKey, SecretKey    string
	CAFile, CredentialsFile string
	Transport               *http.Transport // trusts CAFile

	dir, keyFile string
	certificate  tls.Certificate
	closers      []func()
}

// StartObjectStore starts a server until the end of the test. It skips the test if micromamba is missing.
func StartObjectStore(t testing.TB, kind ObjectStoreKind) *ObjectStore {
	t.Helper()
	c, err := OpenCache(nil)
	if err != nil {
		t.Fatal(err)
	}
	s, err := c.StartObjectStore(kind, t.TempDir())
	if errors.Is(err, ErrNoMicromamba) {
		t.Skipf("SKIPPED, NOT TESTED: %v", err)
	} else if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	return s
}

// StartObjectStore installs a server, starts it in the empty folder dir, and waits until it stores objects.
func (c *Cache) StartObjectStore(kind ObjectStoreKind, dir string) (_ *ObjectStore, err error) {
	if err := tools.CheckTag(); err != nil {
		return nil, err
	}
	server, ok := objectServers[kind]
	if !ok {
		return nil, fmt.Errorf("unknown S3 server %q", kind)
	}
	installed, err := c.install(string(kind), server.version, func(dir string) error {
		if kind == Ceph {
			return installCeph(dir)
		}
		if !tools.HaveMicromamba() {
			return ErrNoMicromamba
		}
		return run(dir, "micromamba", "create", "--quiet", "--yes", "--prefix", filepath.Join(dir, "env"),
			"--override-channels", "--channel", "conda-forge", string(kind)+"="+server.version)
	})
	if err != nil {
		return nil, err
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return nil, err
	}
	ports, release, err := HoldPorts(8)
	if err != nil {
		return nil, err
	}
	// The keys have the form that Garage wants, and the files have the names that MinIO wants.
	s := &ObjectStore{Endpoint: "https://" + loopbackAddress(ports[0]), Bucket: "barnabas", Region: "us-east-1",
		AccessKey: "GK" + randomHex(12), SecretKey: randomHex(32), CredentialsFile: filepath.Join(dir, "credentials"),
		CAFile: filepath.Join(dir, "tls", "public.crt"), keyFile: filepath.Join(dir, "tls", "private.key"), dir: dir, closers: []func(){release}}
	defer func() {
		if err != nil {
			s.Close()
		}
	}()
	if err := s.writeFiles(); err != nil {
		return nil, err
	}
	if err := server.start(s, installed, ports); err != nil {
		return nil, err
	}
	return s, s.createBucket()
}

// URL returns the value of barnabas.remote.storage.url for a prefix in the bucket.
func (s *ObjectStore) URL(prefix string) string { return "s3://" + s.Bucket + "/" + prefix }

// Settings returns the settings with which a broker uses a prefix in the bucket.
func (s *ObjectStore) Settings(prefix string) map[string]string {
	const key = "barnabas.remote.storage."
	return map[string]string{key + "url": s.URL(prefix), key + "endpoint": s.Endpoint, key + "region": s.Region,
		key + "ca.file": s.CAFile, key + "credentials.file": s.CredentialsFile}
}

// Sign signs a request, but not its body, with the server's keys.
func (s *ObjectStore) Sign(r *http.Request) error {
	const payload = "UNSIGNED-PAYLOAD"
	r.Header.Set("X-Amz-Content-Sha256", payload)
	keys := aws.Credentials{AccessKeyID: s.AccessKey, SecretAccessKey: s.SecretKey}
	signer := v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true })
	return signer.SignHTTP(r.Context(), keys, r, payload, "s3", s.Region, time.Now())
}

// ServeTLS serves a handler on a free port, with the server's certificate, until stop is called.
func (s *ObjectStore) ServeTLS(handler http.Handler) (endpoint string, stop func(), err error) {
	listener, err := tls.Listen("tcp", loopbackAddress(0), &tls.Config{Certificates: []tls.Certificate{s.certificate}})
	if err != nil {
		return "", nil, err
	}
	server := &http.Server{Handler: handler, ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)}
	go server.Serve(listener)
	return "https://" + listener.Addr().String(), func() { server.Close() }, nil
}

// Close kills the server.
func (s *ObjectStore) Close() {
	if s.Process != nil {
		s.Kill()
	}
	for _, closer := range s.closers {
		closer()
	}
}

func (s *ObjectStore) writeFiles() error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	template := &x509.Certificate{NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(0, 1, 0),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, IsCA: true, BasicConstraintsValid: true}
	template.Subject.CommonName = "object store"
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return err
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	certificate, roots := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), x509.NewCertPool()
	roots.AppendCertsFromPEM(certificate)
	s.certificate = tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
	s.Transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots},
		DisableCompression: true, MaxIdleConnsPerHost: 64, IdleConnTimeout: 5 * time.Second}
	return errors.Join(mkdirs(filepath.Dir(s.CAFile), filepath.Join(s.dir, "data")),
		os.WriteFile(s.CAFile, certificate, 0o644),
		os.WriteFile(s.keyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}), 0o600),
		os.WriteFile(s.CredentialsFile, fmt.Appendf(nil, "[default]\naws_access_key_id = %s\naws_secret_access_key = %s\n", s.AccessKey, s.SecretKey), 0o600))
}

// Send sends a request for the bucket. path is empty, the key of an object after a slash, or a query such as
// "?versioning". headers are names and values in turn. It returns the headers of a successful response.
func (s *ObjectStore) Send(method, path, body string, headers ...string) (http.Header, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, s.Endpoint+"/"+s.Bucket+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	if body != "" {
		sum := md5.Sum([]byte(body))
		r.Header.Set("Content-MD5", base64.StdEncoding.EncodeToString(sum[:]))
	}
	for pair := range slices.Chunk(headers, 2) {
		r.Header.Set(pair[0], pair[1])
	}
	if err := s.Sign(r); err != nil {
		return nil, err
	}
	resp, err := s.Transport.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	if resp.StatusCode >= 300 {
		return nil, fmt.Errorf("%s %s: %s: %s", method, r.URL, resp.Status, text)
	}
	return resp.Header, nil
}

// NewBucket creates another bucket, with headers as in Send. Only s has to be closed.
func (s *ObjectStore) NewBucket(headers ...string) (*ObjectStore, error) {
	other := *s
	other.Bucket = "bucket-" + randomHex(4)
	return &other, other.createBucket(headers...)
}

// createBucket returns when the bucket stores objects.
func (s *ObjectStore) createBucket(headers ...string) error {
	return s.retryStartStep(func() error {
		_, created := s.Send(http.MethodPut, "", "", headers...) // fails if an earlier try has created the bucket
		// A new SeaweedFS takes one write, and holds the next for up to 20 seconds. The content needs the server's disk.
		for range 2 {
			if _, err := s.Send(http.MethodPut, "/ready", randomHex(4<<10)); err != nil {
				return errors.Join(created, err)
			}
		}
		_, err := s.Send(http.MethodDelete, "/ready", "")
		return err
	})
}

// KeepVersions turns on the versioning of the bucket. Garage has none.
func (s *ObjectStore) KeepVersions() error {
	_, err := s.Send(http.MethodPut, "?versioning", "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
	return err
}

// SetLifecycleRule replaces the bucket's lifecycle rules with one, which is named "the-rule". action is XML.
func (s *ObjectStore) SetLifecycleRule(prefix, action string) error {
	const rule = "<LifecycleConfiguration><Rule><ID>the-rule</ID><Status>Enabled</Status>" +
		"<Filter><Prefix>%s</Prefix></Filter>%s</Rule></LifecycleConfiguration>"
	_, err := s.Send(http.MethodPut, "?lifecycle", fmt.Sprintf(rule, prefix, action))
	return err
}

// retryStartStep repeats a step until it succeeds, as long as the server lives.
func (s *ObjectStore) retryStartStep(step func() error) error {
	err := testkit.Poll(context.Background(), "the S3 server to start", func() error {
		err := step()
		select {
		case <-s.Done():
			return testkit.Permanent(err)
		default:
			return err
		}
	}, testkit.Within(startTimeout), testkit.Every(100*time.Millisecond))
	if err != nil {
		return fmt.Errorf("%w\n%s", err, s.logTail())
	}
	return nil
}

func loopbackAddress(port int) string { return fmt.Sprint("127.0.0.1:", port) }

func randomHex(size int) string {
	b := make([]byte, size)
	rand.Read(b)
	return fmt.Sprintf("%x", b)
}
