package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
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

// containerVariable tells package config that the mounts are those of a container.
const containerVariable = "BARNABAS_CONTAINER=true"

var passwd = fmt.Sprintf("root:x:0:0:root:/:/sbin/nologin\nbarnabas:x:%d:%d:Barnabas:/var/lib/barnabas:/sbin/nologin\n", userID, groupID)

// layer collects the files of a layer. finish returns its errors.
type layer struct {
	buf    bytes.Buffer
	w      *tar.Writer
	dirs   map[string]bool // a layer must not have a name twice
	failed error
}

func newLayer() *layer {
	l := &layer{dirs: map[string]bool{}}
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
	if l.dirs[name] {
		return
	}
	l.dirs[name] = true
	l.add(tar.Header{Typeflag: tar.TypeDir, Name: name + "/", Mode: mode, Uid: uid, Gid: groupID}, nil)
}

func (l *layer) link(name, to string) {
	l.add(tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: to, Mode: 0o777}, nil)
}

func (l *layer) text(name, content string) {
	l.add(tar.Header{Name: name, Mode: 0o644}, []byte(content))
}

func (l *layer) finish() (v1.Layer, error) {
	l.fail(l.w.Close())
	if l.failed != nil {
		return nil, l.failed
	}
	return tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(l.buf.Bytes())), nil },
		tarball.WithMediaType(types.OCILayer), tarball.WithCompressionLevel(gzip.DefaultCompression), tarball.WithCompressedCaching)
}

// newImage returns an image with the layers, the lowest first.
func newImage(config v1.Config, arch string, layers ...v1.Layer) (v1.Image, error) {
	image, err := mutate.AppendLayers(mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON), layers...)
	if err != nil {
		return nil, err
	}
	file, err := image.ConfigFile()
	if err != nil {
		return nil, err
	}
	file = file.DeepCopy()
	file.OS, file.Architecture, file.Config = "linux", arch, config
	file.Created = v1.Time{Time: time.Unix(0, 0).UTC()}
	for i := range file.History {
		file.History[i].Created = file.Created
	}
	return mutate.ConfigFile(image, file)
}

// minimalConfig is the configuration of an image with nothing but the broker.
func minimalConfig(version string) v1.Config {
	return v1.Config{
		User:         fmt.Sprint(userID),
		Entrypoint:   []string{"/usr/bin/barnabas", "start", "--env", "--import"},
		Env:          []string{"PATH=/usr/bin:/bin:/opt/kafka/bin", "HOME=/var/lib/barnabas", "XDG_DATA_HOME=/var/lib", containerVariable},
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
}

// brokerLayer is the layer that all images have. program is the path of the broker.
func brokerLayer(program string, license []byte) (v1.Layer, error) {
	binary, err := os.ReadFile(program)
	if err != nil {
		return nil, err
	}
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
	l.text("etc/passwd", passwd)
	l.text("etc/group", "root:x:0:\n")
	l.add(tar.Header{Name: "etc/ssl/certs/ca-certificates.crt", Mode: 0o644}, certificates())
	l.add(tar.Header{Name: "usr/bin/barnabas", Mode: 0o755}, binary)
	l.add(tar.Header{Name: "licenses/barnabas", Mode: 0o644}, license)
	for _, tool := range build.KafkaTools {
		for _, path := range toolPaths(strings.TrimSuffix(tool, ".sh")) {
			l.link(path, "/usr/bin/barnabas")
		}
	}
	for _, script := range []string{"kafka_run.sh", "kafka_liveness.sh", "kafka_readiness.sh"} { // Strimzi's pods call these
		l.link("opt/kafka/"+script, "/usr/bin/barnabas")
	}
	return l.finish()
}

// toolPaths returns the paths of one of Kafka's tools in the images of Apache, Bitnami and Confluent.
func toolPaths(tool string) []string {
	return []string{"opt/kafka/bin/" + tool + ".sh", "opt/bitnami/kafka/bin/" + tool + ".sh", "usr/bin/" + tool}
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
