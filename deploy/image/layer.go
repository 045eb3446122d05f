package main

import (
	"archive/tar"
	"bytes"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/deploy/build"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// The user that the broker runs as: the id that the apache/kafka image uses, so that volumes can
// be taken over. Group 0 may write the data directory, because OpenShift chooses the user id.
const (
	userID  = 1000
	groupID = 0
)

// layer collects the files of a layer. Its first error is the one of bytes.
type layer struct {
	buf    bytes.Buffer
	w      *tar.Writer
	failed error
}

func newLayer() *layer {
	l := &layer{}
	l.w = tar.NewWriter(&l.buf)
	return l
}

func (l *layer) fail(err error) { l.failed = errors.Join(l.failed, err) }

func (l *layer) add(h tar.Header, content []byte) {
	h.ModTime, h.Size, h.Format = time.Unix(0, 0), int64(len(content)), tar.FormatPAX
	err := l.w.WriteHeader(&h)
	if err == nil {
		_, err = l.w.Write(content)
	}
	l.fail(err)
}

func (l *layer) dir(name string, mode int64, uid int) {
	l.add(tar.Header{Typeflag: tar.TypeDir, Name: name + "/", Mode: mode, Uid: uid, Gid: groupID}, nil)
}

func (l *layer) link(name, to string) {
	l.add(tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: to, Mode: 0o777}, nil)
}

func (l *layer) bytes() ([]byte, error) {
	l.fail(l.w.Close())
	return l.buf.Bytes(), l.failed
}

func addLayer(image v1.Image, content []byte, createdBy string) (v1.Image, error) {
	compressed, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(content)), nil },
		tarball.WithMediaType(types.OCILayer), tarball.WithCompressionLevel(9))
	if err != nil {
		return nil, err
	}
	return mutate.Append(image, mutate.Addendum{Layer: compressed, History: v1.History{CreatedBy: createdBy, Created: v1.Time{Time: time.Unix(0, 0).UTC()}}})
}

// newImage is the image with nothing but the broker. program is the path of the broker.
func newImage(program string, license []byte, arch, version string) (v1.Image, error) {
	binary, err := os.ReadFile(program)
	if err != nil {
		return nil, err
	}
	content, err := rootFS(binary, license)
	if err != nil {
		return nil, err
	}
	image, err := addLayer(mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON), content, "barnabas "+version)
	if err != nil {
		return nil, err
	}
	file, err := image.ConfigFile()
	if err != nil {
		return nil, err
	}
	file = file.DeepCopy()
	file.OS, file.Architecture = "linux", arch
	file.Created = v1.Time{Time: time.Unix(0, 0).UTC()}
	file.Config = v1.Config{
		User:         fmt.Sprint(userID),
		Entrypoint:   []string{"/usr/bin/barnabas", "start", "--env", "--import"},
		Env:          []string{"PATH=/usr/bin:/bin:/opt/kafka/bin", "HOME=/var/lib/barnabas", "XDG_DATA_HOME=/var/lib"},
		ExposedPorts: map[string]struct{}{"9092/tcp": {}, "9644/tcp": {}},
		Volumes:      map[string]struct{}{"/var/lib/barnabas": {}},
		WorkingDir:   "/var/lib/barnabas",
		StopSignal:   "SIGTERM",
		// Failures in the start period do not count: recovery after a crash may take long.
		Healthcheck: &v1.HealthConfig{Test: []string{"CMD", "/usr/bin/barnabas", "health", "--env"},
			Interval: 10 * time.Second, Timeout: 5 * time.Second, StartPeriod: 10 * time.Minute, Retries: 3},
		Labels: map[string]string{
			"org.opencontainers.image.title":    "Barnabas",
			"org.opencontainers.image.version":  version,
			"org.opencontainers.image.licenses": "Apache-2.0",
		},
	}
	return mutate.ConfigFile(image, file)
}

// rootFS is the layer that all images have.
func rootFS(binary, license []byte) ([]byte, error) {
	l := newLayer()
	for _, d := range []string{"etc", "etc/barnabas", "etc/ssl", "etc/ssl/certs", "licenses", "opt", "opt/kafka", "opt/kafka/bin",
		"opt/bitnami", "opt/bitnami/kafka", "opt/bitnami/kafka/bin", "usr", "usr/bin", "var", "var/lib"} {
		l.dir(d, 0o755, 0)
	}
	l.dir("tmp", 0o1777, 0)
	// Group 0 may write, whatever the user id is.
	l.dir("var/lib/barnabas", 0o775, userID)
	// Where compose files for the images of Apache Kafka, Confluent, Bitnami and wurstmeister mount volumes. A new volume
	// gets the owner of the directory that it covers.
	for _, d := range []string{"var/lib/kafka", "var/lib/kafka/data", "bitnami", "bitnami/kafka",
		"bitnami/kafka/data", "tmp/kraft-combined-logs", "tmp/kafka-logs", "kafka"} {
		l.dir(d, 0o775, userID)
	}
	l.add(tar.Header{Name: "etc/passwd", Mode: 0o644},
		fmt.Appendf(nil, "root:x:0:0:root:/:/sbin/nologin\nbarnabas:x:%d:%d:Barnabas:/var/lib/barnabas:/sbin/nologin\n", userID, groupID))
	l.add(tar.Header{Name: "etc/group", Mode: 0o644}, []byte("root:x:0:\n"))
	l.add(tar.Header{Name: "etc/ssl/certs/ca-certificates.crt", Mode: 0o644}, certificates())
	l.add(tar.Header{Name: "usr/bin/barnabas", Mode: 0o755}, binary)
	l.add(tar.Header{Name: "licenses/barnabas", Mode: 0o644}, license)
	for _, tool := range build.KafkaTools {
		// Health checks call the tools by the paths of Apache's, Bitnami's and Confluent's images.
		l.link("opt/kafka/bin/"+tool, "/usr/bin/barnabas")
		l.link("opt/bitnami/kafka/bin/"+tool, "/usr/bin/barnabas")
		l.link("usr/bin/"+strings.TrimSuffix(tool, ".sh"), "barnabas")
	}
	for _, script := range []string{"kafka_run.sh", "kafka_liveness.sh", "kafka_readiness.sh"} { // Strimzi's pods call these
		l.link("opt/kafka/"+script, "/usr/bin/barnabas")
	}
	return l.bytes()
}

// certificates are the roots that Mozilla trusts, in PEM.
func certificates() []byte {
	var b bytes.Buffer
	for root := range bundle.Roots() {
		if root.Constraint != nil {
			continue // trusted under conditions that a PEM file cannot hold
		}
		_ = pem.Encode(&b, &pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate}) // writes to memory
	}
	return b.Bytes()
}
