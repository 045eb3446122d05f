package peers

import (
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// installCeph unpacks the distribution's packages, and the libraries that this machine lacks. An installation would
// start services, and bring tools for disks with it.
func installCeph(dir string) error {
	if err := mkdirs(filepath.Join(dir, "packages", "partial")); err != nil {
		return err
	}
	defer os.RemoveAll(filepath.Join(dir, "packages"))
	err := run(dir, "apt-get", "install", "--quiet", "--yes", "--download-only", "--reinstall", "--no-install-recommends",
		"-o", "Debug::NoLocking=1", "-o", "Dir::Cache::archives="+filepath.Join(dir, "packages"),
		"radosgw", "ceph-mon", "ceph-osd", "ceph-base", "ceph-common")
	if err != nil {
		return err
	}
	packages, _ := filepath.Glob(filepath.Join(dir, "packages", "*.deb"))
	for _, file := range packages {
		if err := run(dir, "dpkg-deb", "--extract", file, "root"); err != nil {
			return err
		}
	}
	return nil
}

// cephConfig is for one monitor, one storage daemon that keeps its objects in memory, and the gateway. The settings
// let them run from a folder on one machine, without keyrings or a block device; paxos_propose_interval shortens their start, from
// 1 s for each change. The gateway has only its address and a key for aws:kms.
const cephConfig = `[global]
fsid = {id}
mon_host = v2:{monitor}
public_addr = 127.0.0.1
cluster_addr = 127.0.0.1
ms_bind_msgr1 = false
auth_cluster_required = none
auth_service_required = none
auth_client_required = none
ms_mon_client_mode = crc
run_dir = {dir}
crash_dir = {dir}
admin_socket =
log_file =
log_to_stderr = true
plugin_dir = {lib}/ceph
erasure_code_dir = {lib}/ceph/erasure-code
mon_data = {dir}/monitor
mon_data_avail_crit = 0
mon_cluster_log_to_file = false
paxos_propose_interval = 0.05
osd_data = {dir}/data
osd_objectstore = memstore
osd_class_dir = {lib}/rados-classes
osd_crush_chooseleaf_type = 0
osd_pool_default_size = 1
osd_pool_default_pg_num = 1
osd_pool_default_pgp_num = 1
rgw_data = {dir}
rgw_frontends = beast ssl_endpoint={gateway} ssl_certificate={certificate} ssl_private_key={key}
rgw_crypt_s3_kms_backend = testing
rgw_crypt_s3_kms_encryption_keys = {kms}
`

func (s *ObjectStore) startCeph(installed string, ports []int) error {
	const id = "7a1b2c3d-0000-4000-8000-000000000001"
	root, monitor := filepath.Join(installed, "root"), loopbackAddress(ports[1])
	libs, _ := filepath.Glob(filepath.Join(root, "usr/lib/*-linux-gnu"))
	if len(libs) != 1 {
		return fmt.Errorf("%s has %d folders of libraries", root, len(libs))
	}
	config := strings.NewReplacer("{id}", id, "{monitor}", monitor, "{dir}", s.dir, "{lib}", libs[0],
		"{gateway}", loopbackAddress(ports[0]), "{certificate}", s.CAFile, "{key}", s.keyFile,
		"{kms}", KMSKeyID+"="+base64.StdEncoding.EncodeToString([]byte(randomHex(16)))).Replace(cephConfig)
	if err := os.WriteFile(filepath.Join(s.dir, "ceph.conf"), []byte(config), 0o600); err != nil {
		return err
	}
	env := []string{"CEPH_CONF=" + filepath.Join(s.dir, "ceph.conf"), "PYTHONPATH=" + root + "/usr/lib/python3/dist-packages",
		fmt.Sprintf("LD_LIBRARY_PATH=%s:%[1]s/ceph:%s/lib/%s", libs[0], root, filepath.Base(libs[0]))}

	const placement = " placement add --placement-id default-placement --storage-class STANDARD_IA"
	for _, step := range []struct {
		command  string
		isDaemon bool
	}{
		{"monmaptool --create --fsid " + id + " --addv a [v2:" + monitor + "] map", false},
		{"ceph-mon --mkfs -i a --monmap map", false},
		{"ceph-mon -f -i a", true},
		{"ceph osd create", false},
		{"ceph-osd --mkfs -i 0", false},
		{"ceph-osd -f -i 0", true},
		{"radosgw-admin user create --uid b --display-name b --access-key " + s.AccessKey + " --secret-key " + s.SecretKey, false},
		{"radosgw-admin zonegroup" + placement + " --rgw-zonegroup default", false},
		{"radosgw-admin zone" + placement + " --rgw-zone default --data-pool default.rgw.infrequent.data", false},
		{"radosgw -f", true},
	} {
		args := strings.Fields(step.command)
		if err := s.start(env, filepath.Join(root, "usr/bin", args[0]), args[1:]...); err != nil {
			return err
		}
		if step.isDaemon {
			s.closers = append(s.closers, s.Process.Kill)
		} else if err := s.waitForExit(); err != nil {
			return fmt.Errorf("%s: %w\n%s", args[0], err, s.logTail())
		}
	}
	return nil
}
