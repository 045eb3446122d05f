package config

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// mounted returns the files of a container that has our own volume, and mounts at the paths.
func mounted(paths ...string) containerFiles {
	table := "22 1 0:30 / / rw - overlay overlay rw\n"
	for i, path := range append(paths, ownVolume, "/proc") {
		table += fmt.Sprintf("36 22 98:0 /volume%d %s rw - ext4 /dev/vdb rw\n", i, path)
	}
	return containerFiles{"/proc/self/mountinfo": table}
}

func (f containerFiles) with(path, content string) containerFiles {
	f = maps.Clone(f)
	f[path] = content
	return f
}

func (f containerFiles) formatted(dir string, nodeID int) containerFiles {
	return f.with(dir+"/meta.properties", fmt.Sprintf("#%s\nversion=1\ncluster.id=shop\nnode.id=%d\n", dir, nodeID))
}

func (f containerFiles) stored(dir string, nodeID int) containerFiles {
	return f.formatted(dir, nodeID).with(dir+"/orders-0/0.log", "")
}

func checkInImage(t *testing.T, shapes []composeShape) {
	for _, s := range shapes {
		s.environ += "\nHOSTNAME=host\n" + containerVariable + "=true"
		t.Run(s.name, s.check)
	}
}

const (
	confluentDir = "/var/lib/kafka/data"
	bitnamiDir   = "/bitnami/kafka/data"
	apacheKRaft  = apacheQuorum + "_PROCESS_ROLES=broker,controller\n_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093\n"
)

func TestContainerUsesItsVolumeOrStops(t *testing.T) {
	confluent := mounted(confluentDir)
	checkInImage(t, []composeShape{
		{name: "nothing", files: mounted(), want: "dirs=" + ownVolume},
		{name: "new volume", files: confluent, want: "dirs=" + confluentDir},
		{name: "new volume, mounted above", files: mounted("/bitnami"), want: "dirs=" + bitnamiDir},
		{name: "new volume, mounted far above", files: mounted("/tmp"), want: "dirs=" + ownVolume,
			warning: "to /tmp/kraft-combined-logs and set log.dirs (KAFKA_LOG_DIRS)"},
		{name: "and with data", files: mounted("/tmp").stored("/tmp/kafka-logs", 1), want: "dirs=/tmp/kafka-logs"},
		{name: "and added later", files: mounted("/var/lib").stored(ownVolume, 1), want: "dirs=" + ownVolume, warning: "to " + confluentDir + " and set"},
		{name: "and declined", files: mounted("/tmp"), environ: "_LOG_DIRS=" + ownVolume},
		{name: "and in memory", files: containerFiles{"/proc/self/mountinfo": mounted()["/proc/self/mountinfo"] + "37 22 0:9 / /tmp rw - tmpfs tmpfs rw\n"}},
		{name: "data, and a second volume", files: mounted(confluentDir, "/bitnami").stored(bitnamiDir, 1), want: "dirs=" + bitnamiDir},
		{name: "data in two", files: confluent.stored(ownVolume, 1).stored(confluentDir, 1), rejection: "both " + ownVolume + " and " + confluentDir},
		{name: "data in two, one chosen", files: confluent.stored(ownVolume, 1).stored(confluentDir, 1), environ: "_LOG_DIRS=" + confluentDir,
			warning: ownVolume + " has a broker's data"},
		{name: "volume added later", files: confluent.stored(ownVolume, 1), rejection: confluentDir + ", but the data directory is " + ownVolume},
		{name: "volume added later, and declined", files: confluent.stored(ownVolume, 1), environ: "_LOG_DIRS=" + ownVolume, warning: "outside the volume"},
		{name: "volume added later, named and formatted", files: confluent.stored(ownVolume, 1).formatted(confluentDir, 1),
			environ: "_LOG_DIRS=" + confluentDir, rejection: "would start empty"},
		{name: "volume moved up", files: mounted("/var/lib/kafka").stored("/var/lib/kafka", 1), rejection: "would start empty"},
		{name: "log.dirs dropped", files: mounted("/data").stored("/data/a/b", 7), rejection: "/data/a/b has a broker's data"},
		{name: "chart value dropped", files: mounted().stored(ownVolume+"/logs", 0), environ: "_LOG_DIRS=" + ownVolume + "/data", rejection: "start empty"},
		{name: "log.dirs outside", files: mounted(), environ: "_LOG_DIRS=/tmp/own", warning: "/tmp/own is in no volume"},
		{name: "shared volume", files: mounted("/data").stored("/data/a", 1001), environ: "_LOG_DIRS=/data/b", warning: "/data/a has"},
		{name: "other volumes", environ: apacheKRaft, want: "dirs=" + ownVolume,
			files: mounted("/var/log/kafka", "/etc/kafka/secrets", "/kafka", "/bitnami/kafka/config").with("/kafka/init.sh", "").stored(ownVolume, 1)},
		{name: "log.dir that Confluent ignores", files: confluent, environ: "_LOG_DIR=/var/log/kafka", want: "dirs=" + confluentDir, warning: "sets log.dirs"},
		{name: "log.dir that has applied", files: mounted(confluentDir, "/logs").stored("/logs", 1), environ: "_LOG_DIR=/logs", rejection: "/logs has"},
		{name: "log.dir that Apache reads", files: mounted("/data"), environ: "_LOG_DIR=/data", want: "dirs=/data"},
		{name: "dormant log.dirs", files: confluent, environ: apacheKRaft + "CFG_LOG_DIRS=" + bitnamiDir, want: "dirs=" + confluentDir, warning: "has no effect"},
		{name: "dormant log.dirs with a volume", files: mounted("/data"), environ: apacheKRaft + "CFG_LOG_DIRS=/data", rejection: "mounted for /data"},
	})
}

func TestRecreatedContainerFindsItsDirectory(t *testing.T) {
	const dir = "/kafka/kafka-logs-"
	one := mounted("/kafka").stored(dir+"a", 1)
	checkInImage(t, []composeShape{
		{name: "new volume", files: mounted("/kafka"), want: "dirs=" + dir + "node"},
		{name: "earlier host", files: one, want: "dirs=" + dir + "a"},
		{name: "generated id", files: one, environ: "_BROKER_ID=-1", want: "dirs=" + dir + "a"},
		{name: "same host", files: one.stored(dir+"host", 1), environ: "_BROKER_ID=1", want: "dirs=" + dir + "host", warning: dir + "a has"},
		{name: "shared volume", files: one.stored(dir+"b", 2), environ: "_BROKER_ID=2", want: "dirs=" + dir + "b", warning: dir + "a has"},
		{name: "new node on a shared volume", files: one, environ: "_BROKER_ID=2", want: "dirs=" + dir + "node-2", warning: dir + "a has"},
		{name: "ambiguous", files: one.stored(dir+"b", 1), environ: "_BROKER_ID=1", rejection: dir + "b has"},
		{name: "ambiguous, and recreated", files: one.stored(dir+"node-1", 1), environ: "_BROKER_ID=1", want: "dirs=" + dir + "node-1", warning: dir + "a has"},
	})
}

func TestMountedConfigurationIsNotMissed(t *testing.T) {
	const apache, secure = "/etc/kafka/docker/server.properties", "listeners=APPS://:9092\nlistener.security.protocol.map=APPS:SASL_SSL"
	dir := mounted("/conf", "/etc/barnabas")
	checkInImage(t, []composeShape{
		{name: "only the file", files: mounted(apache).with(apache, "num.partitions=2"), rejection: apache + ": this file is not read"},
		{name: "security beside variables", files: dir.with("/conf/kraft/a.properties", secure), environ: apacheKRaft, rejection: "without TLS and SASL"},
		{name: "security beside another file", files: dir.with("/conf/a.conf", secure).with("/etc/barnabas/server.properties", ""),
			rejection: "/conf/a.conf: this file is not read: the settings come from /etc/barnabas/server.properties"},
		{name: "retention", files: dir.with("/conf/a.properties", "log.retention.ms=-1").stored(ownVolume, 1), environ: apacheKRaft, rejection: "are deleted"},
		{name: "leftover", files: dir.with("/conf/server.properties", "num.partitions=2"), environ: apacheKRaft, warning: "is not read"},
		{name: "unreadable", files: dir.with("/conf/server.properties", unreadable), rejection: "cannot be read"},
		{name: "samples beside the file", files: dir.with("/etc/barnabas/server.properties", "").with("/etc/barnabas/other.properties", secure)},
		{name: "files of clients", files: dir.with("/conf/client.properties", "sasl.jaas.config=s3cret\nssl.truststore.location=/a\nzookeeper.connect=zk").
			with("/conf/registry.properties", "listeners=https://:8081")},
	})
}

func TestDormantVariablesStayDormant(t *testing.T) {
	bitnami, own := mounted("/bitnami"), mounted().stored(ownVolume, 1)
	const minutes = "_LOG_RETENTION_MINUTES=5\n"
	checkInImage(t, []composeShape{
		{name: "new volume", files: bitnami, environ: bitnamiPlaintext + minutes, want: "log.retention.minutes=", warning: "rules of Bitnami's image"},
		{name: "stored records", files: bitnami.stored(bitnamiDir, 0), environ: bitnamiPlaintext + minutes, rejection: "KAFKA_LOG_RETENTION_MINUTES"},
		{name: "other prefix", files: own, environ: apacheKRaft + "CFG" + minutes, rejection: "KAFKA_CFG_LOG_RETENTION_MINUTES"},
		{name: "beside Apache's file", files: own.with("/mnt/shared/config/server.properties", ""), environ: "CFG" + minutes, rejection: "has no effect"},
		{name: "both prefixes", files: own, environ: apacheKRaft + minutes + "CFG" + minutes, want: "log.retention.minutes=5"},
		{name: "alias", files: own, environ: bitnamiPlaintext + "_LOG_RETENTION_HOURS=5", want: "log.retention.hours=5"},
		{name: "only aliases and a volume", files: bitnami, environ: confluentZooKeeper + minutes, warning: "rules of Bitnami's image"},
		{name: "unclear retention", files: own, environ: confluentZooKeeper + "CFG" + minutes, rejection: "is unclear"},
		{name: "unclear security", files: own, environ: confluentZooKeeper + "CFG_AUTHORIZER_CLASS_NAME=kafka.security.authorizer.AclAuthorizer",
			rejection: "is unclear"},
		{name: "unclear and harmless", files: own, environ: confluentZooKeeper + "CFG_NUM_PARTITIONS=2", want: "num.partitions=2"},
		{name: "leftovers in a secure file", files: own, environ: confluentSASL + "ALLOW_PLAINTEXT_LISTENER=yes\nCFG_NUM_PARTITIONS=2"},
		{name: "restriction", files: own, environ: bitnamiPlaintext + "_AUTHORIZER_CLASS_NAME=kafka.security.authorizer.AclAuthorizer",
			rejection: "concerns security"},
		{name: "grant without security", files: own, environ: bitnamiPlaintext + "_ALLOW_EVERYONE_IF_NO_ACL_FOUND=true", warning: "has no effect"},
		{name: "security beside Bitnami's file", files: own.with("/bitnami/kafka/config/server.properties", ""), environ: bitnamiSASL,
			rejection: "only variables ask for SASL"},
		{name: "our profile", files: own.with("/bitnami/kafka/config/server.properties", ""), environ: "_SECURITY_PROFILE=strict", rejection: "strict"},
		{name: "our setting keeps the presets", files: own, want: "listeners=PLAINTEXT://:9092,CONTROLLER://:9093\nbarnabas.log.level=WARN",
			environ: "CFG_NODE_ID=1\nCFG_PROCESS_ROLES=broker,controller\nCFG_CONTROLLER_LISTENER_NAMES=CONTROLLER\n_BARNABAS_LOG_LEVEL=WARN"},
	})
}

func TestContainerRestartsWithItsDormantRetention(t *testing.T) {
	dir := t.TempDir()
	environ := []string{"KAFKA_LOG_DIRS=" + dir, "KAFKA_LOG_RETENTION_MINUTES=5", "KAFKA_CFG_ZOOKEEPER_CONNECT=zk"}
	c, err := mounted().load(environ...)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.SaveDormantSettings(); err != nil {
		t.Fatal(err)
	}
	saved, _ := os.ReadFile(filepath.Join(dir, doubtsFile))
	files := mounted().stored(dir, 1).with(filepath.Join(dir, doubtsFile), string(saved))
	if _, err := files.load(environ...); err != nil {
		t.Error(err)
	}
	emptied := mounted().stored(dir, 1).with(filepath.Join(dir, doubtsFile), "")
	if c, err := emptied.load(environ...); err != nil || c.newDoubts != string(saved) {
		t.Errorf("a start with an emptied file does not write it again: %v", err)
	}
	environ[2] = "KAFKA_ZOOKEEPER_CONNECT=zk"
	if _, err := files.load(environ...); err == nil || !strings.Contains(err.Error(), "had no effect so far") {
		t.Errorf("under the rules of another image: %v", err)
	}
}
