package peers

import (
	"encoding/base64"
	"fmt"
	"log/slog"
	"net/http/httputil"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// objectServers has the tested version of each server. start gets the folder in which it is installed, and ports of
// which the first is for S3.
var objectServers = map[ObjectStoreKind]struct {
	version string
	start   func(s *ObjectStore, installed string, ports []int) error
}{
	SeaweedFS: {"4.18", (*ObjectStore).startSeaweedFS},
	Garage:    {"2.2.0", (*ObjectStore).startGarage},
	MinIO:     {"2025.01.20", (*ObjectStore).startMinIO},
	Ceph:      {"of the distribution", (*ObjectStore).startCeph},
}

func (s *ObjectStore) start(env []string, program string, args ...string) (err error) {
	s.Process, err = startProcess(filepath.Join(s.dir, "server.log"), s.dir, env, program, args...)
	return err
}

// waitForExit waits for the program that was started last.
func (s *ObjectStore) waitForExit() error {
	select {
	case <-s.Done():
		return s.Err()
	case <-time.After(startTimeout):
		return fmt.Errorf("it has not ended within %v", startTimeout)
	}
}

func (s *ObjectStore) startSeaweedFS(installed string, ports []int) error {
	// It stays on loopback, with free ports. By default a volume has 30 GB, and a small disk has room for too few of them.
	args := []string{"-logtostderr", "server", "-dir=data", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false",
		"-master.volumeSizeLimitMB=1024", "-volume.max=100", "-s3", "-s3.port.iceberg=0", "-s3.cert.file=" + s.CAFile, "-s3.key.file=" + s.keyFile}
	for i, part := range []string{"s3", "master", "volume", "filer"} {
		args = append(args, fmt.Sprintf("-%s.port=%d", part, ports[2*i]), fmt.Sprintf("-%s.port.grpc=%d", part, ports[2*i+1]))
	}
	s.closers = append(s.closers, func() {
		for _, port := range ports {
			sockets, _ := filepath.Glob(fmt.Sprintf("/tmp/seaweedfs-*-%d.sock", port))
			for _, socket := range sockets {
				os.Remove(socket)
			}
		}
	})
	env := []string{"AWS_ACCESS_KEY_ID=" + s.AccessKey, "AWS_SECRET_ACCESS_KEY=" + s.SecretKey}
	return s.start(env, filepath.Join(installed, "env/bin/weed"), args...)
}

func (s *ObjectStore) startMinIO(installed string, ports []int) error {
	// The console would take another port, and the check for updates needs the internet. Without a key, MinIO has no aws:kms.
	env := []string{"MINIO_ROOT_USER=" + s.AccessKey, "MINIO_ROOT_PASSWORD=" + s.SecretKey, "MINIO_BROWSER=off", "MINIO_UPDATE=off",
		"MINIO_KMS_SECRET_KEY=" + KMSKeyID + ":" + base64.StdEncoding.EncodeToString([]byte(randomHex(16)))}
	return s.start(env, filepath.Join(installed, "env/bin/minio"), "server", "--certs-dir", filepath.Dir(s.CAFile),
		"--address", loopbackAddress(ports[0]), filepath.Join(s.dir, "data"))
}

// garageConfig has only the settings that Garage requires.
const garageConfig = `metadata_dir = "%[1]s/meta"
data_dir = "%[1]s/data"
replication_factor = 1
rpc_bind_addr = %[2]q
rpc_public_addr = %[2]q
rpc_secret = %[3]q
[s3_api]
s3_region = %[4]q
api_bind_addr = %[5]q
`

func (s *ObjectStore) startGarage(installed string, ports []int) error {
	program := filepath.Join(installed, "env/bin/garage")
	config, address := filepath.Join(s.dir, "garage.toml"), loopbackAddress(ports[0])
	if err := os.WriteFile(config, fmt.Appendf(nil, garageConfig, s.dir, loopbackAddress(ports[1]), randomHex(32), s.Region, address), 0o600); err != nil {
		return err
	}
	if err := s.start(nil, program, "-c", config, "server"); err != nil {
		return err
	}
	var id []byte
	if err := s.retryStartStep(func() (err error) {
		id, err = exec.Command(program, "-c", config, "node", "id", "-q").Output()
		return err
	}); err != nil {
		return err
	}
	node, _, _ := strings.Cut(string(id), "@")
	for _, command := range []string{"layout assign -z a -c 100G " + node, "layout apply --version 1",
		"key import --yes " + s.AccessKey + " " + s.SecretKey, "key allow --create-bucket " + s.AccessKey} {
		args := append([]string{"-c", config}, strings.Fields(command)...)
		if err := s.retryStartStep(func() error { return run(s.dir, program, args...) }); err != nil {
			return err
		}
	}
	// The Host header stays, because it is signed.
	endpoint, stop, err := s.ServeTLS(&httputil.ReverseProxy{Transport: s.Transport, ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelError),
		Rewrite: func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", address }})
	if err == nil {
		s.Endpoint, s.closers = endpoint, append(s.closers, stop)
	}
	return err
}
