package config

import (
	"fmt"
	"io/fs"
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

// containerFiles is the file system of a container: contents by path.
type containerFiles map[string]string

// unreadable is the content of a file that the broker's user may not read.
const unreadable = "unreadable"

func (f containerFiles) ReadFile(path string) ([]byte, error) {
	content, ok := f[path]
	if !ok {
		return nil, &fs.PathError{Op: "open", Path: path, Err: fs.ErrNotExist}
	}
	if content == unreadable {
		return nil, &fs.PathError{Op: "open", Path: path, Err: fs.ErrPermission}
	}
	return []byte(content), nil
}

func (f containerFiles) ReadDir(path string) ([]os.DirEntry, error) {
	tree := fstest.MapFS{}
	for name := range f {
		tree[strings.TrimPrefix(name, "/")] = &fstest.MapFile{}
	}
	return tree.ReadDir(strings.TrimPrefix(path, "/"))
}

func (f containerFiles) load(environ ...string) (*Config, error) {
	return Load(Options{Environ: environ, MapEnvironment: true, ForStart: true, SecureListeners: true, ReadFile: f.ReadFile, ReadDir: f.ReadDir})
}

// composeShape is the service of a compose file, and what a start makes of it.
type composeShape struct {
	name      string
	environ   string // one variable on a line; "CFG_" stands for "KAFKA_CFG_", and "_" for "KAFKA_"
	files     containerFiles
	want      string // lines of key=value. The key "jaas" is the JAAS file, and "topics" the initial topics
	warning   string // a part of a warning; if empty, there must be none
	rejection string // a part of the error
}

// check loads the shape. All its secrets contain "s3cret", which must not appear in anything that is logged.
func (s composeShape) check(t *testing.T) {
	var environ []string
	for line := range strings.SplitSeq(s.environ, "\n") {
		line = strings.ReplaceAll(strings.TrimSpace(line), "<newline>", "\n")
		if strings.HasPrefix(line, "_") || strings.HasPrefix(line, "CFG_") {
			line = "KAFKA_" + strings.TrimPrefix(line, "_")
		}
		environ = append(environ, line)
	}
	c, err := s.files.load(environ...)
	if s.rejection != "" || err != nil {
		if err == nil || s.rejection == "" || !strings.Contains(err.Error(), s.rejection) || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("the error is %v, want %q", err, s.rejection)
		}
		return
	}
	warnings := ""
	for _, n := range c.Notes() {
		if n.Warn() && n.Kind != NoteRemoved {
			warnings += n.String() + "\n"
		}
	}
	if !strings.Contains(warnings, s.warning) || (s.warning == "" && warnings != "") {
		t.Errorf("the warnings are %q, want %q", warnings, s.warning)
	}
	if logged := fmt.Sprint(warnings, c.Print(false)); strings.Contains(logged, "s3cret") {
		t.Errorf("a secret is logged: %s", logged)
	}
	for line := range strings.Lines(s.want) {
		key, want, _ := strings.Cut(strings.TrimSpace(line), "=")
		got, _ := c.Value(key)
		switch key {
		case "jaas":
			got = c.JVMProperty(jaasFileProperty)
		case "dirs":
			got = strings.Join(c.Broker().LogDirs, ",")
		case "topics":
			for _, topic := range c.InitialTopics() {
				got += fmt.Sprintf("%s:%d:%d:%d;", topic.Name, topic.Partitions, topic.ReplicationFactor, len(topic.Configs))
			}
		}
		if got = strings.ReplaceAll(got, "\n", "<newline>"); got != want {
			t.Errorf("%s is %q, want %q", key, got, want)
		}
	}
}

const (
	plainEntry = "org.apache.kafka.common.security.plain.PlainLoginModule required"
	scramEntry = "org.apache.kafka.common.security.scram.ScramLoginModule required"

	// bitnamiKRaft is one node. Its users append the protocols of its listeners.
	bitnamiKRaft = `CFG_NODE_ID=0
		CFG_PROCESS_ROLES=controller,broker
		CFG_CONTROLLER_LISTENER_NAMES=CONTROLLER
		CFG_LISTENERS=CLIENT://:9092,INTERNAL://:9094,CONTROLLER://:9093
		CFG_INTER_BROKER_LISTENER_NAME=INTERNAL
		CFG_LISTENER_SECURITY_PROTOCOL_MAP=`
	bitnamiPlaintext = bitnamiKRaft + "CLIENT:PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT\n"
	bitnamiClientTLS = bitnamiKRaft + "CLIENT:SSL,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT\n"
	bitnamiSASL      = bitnamiKRaft + "CLIENT:SASL_PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT\n"
	bitnamiAllSASL   = bitnamiKRaft + `CLIENT:SASL_PLAINTEXT,INTERNAL:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT
		CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL=PLAIN
		CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL=SCRAM-SHA-256
		CFG_SASL_ENABLED_MECHANISMS=PLAIN,SCRAM-SHA-256
		_CLIENT_PASSWORDS=s3cret
`
	confluentZooKeeper = `_BROKER_ID=1
		_ZOOKEEPER_CONNECT=zookeeper:2181
`
	confluentTLS = confluentZooKeeper + `_ADVERTISED_LISTENERS=SSL://kafka:9093
		_SECURITY_INTER_BROKER_PROTOCOL=SSL
		_SSL_KEYSTORE_FILENAME=key.jks
		_SSL_KEYSTORE_CREDENTIALS=password
		_SSL_KEY_CREDENTIALS=password
		_SSL_CLIENT_AUTH=required
`
	confluentSASL = confluentZooKeeper + `_ADVERTISED_LISTENERS=SASL_PLAINTEXT://kafka:9092
		_SECURITY_INTER_BROKER_PROTOCOL=SASL_PLAINTEXT
		_SASL_ENABLED_MECHANISMS=PLAIN,SCRAM-SHA-256
		_SASL_MECHANISM_INTER_BROKER_PROTOCOL=PLAIN
`
	apacheQuorum = `_NODE_ID=1
		_CONTROLLER_LISTENER_NAMES=CONTROLLER
		_CONTROLLER_QUORUM_VOTERS=1@one:9093,2@two:9093,3@three:9093
`
)

var secretFiles = containerFiles{"/etc/kafka/secrets/key.jks": "", "/etc/kafka/secrets/ca.jks": "", "/etc/kafka/secrets/password": "s3cret\n"}

// composeShapes are the shapes that public compose files have.
var composeShapes = []composeShape{
	{name: "no variables", environ: "BARNABAS_CONTAINER=true", want: "advertised.listeners=PLAINTEXT://localhost:9092", warning: "is in no volume"},
	{name: "Confluent, only advertised listeners", environ: confluentZooKeeper + `_ADVERTISED_LISTENERS=IN://kafka:29092,OUT://localhost:9092
		_LISTENER_SECURITY_PROTOCOL_MAP=IN:PLAINTEXT,OUT:PLAINTEXT
		_INTER_BROKER_LISTENER_NAME=IN
		_JMX_PORT=9999
		_LOG4J_LOGGERS=kafka=INFO`,
		want: "listeners=IN://0.0.0.0:29092,OUT://0.0.0.0:9092"},
	{name: "Confluent, stores by file name", files: secretFiles, environ: confluentTLS + `_SSL_TRUSTSTORE_FILENAME=ca.jks
		_SSL_TRUSTSTORE_CREDENTIALS=password`,
		want: `ssl.keystore.location=/etc/kafka/secrets/key.jks
		ssl.keystore.password=s3cret
		ssl.key.password=s3cret
		ssl.truststore.location=/etc/kafka/secrets/ca.jks
		ssl.truststore.password=s3cret`},
	{name: "Confluent, stores and no listener with TLS", environ: "_SSL_KEYSTORE_FILENAME=key.jks", warning: "KAFKA_SSL_KEYSTORE_FILENAME: has no effect"},
	{name: "Confluent, JAAS file", environ: confluentSASL + "_OPTS=-Djava.security.auth.login.config=/etc/kafka/jaas.conf", want: "jaas=/etc/kafka/jaas.conf"},
	{name: "Confluent, JAAS in continued lines",
		environ: confluentSASL + `_LISTENER_NAME_SASL__PLAINTEXT_PLAIN_SASL_JAAS_CONFIG=` + plainEntry + ` \<newline>  user_a="s3cret";<newline>`,
		want:    `listener.name.sasl_plaintext.plain.sasl.jaas.config=` + plainEntry + ` user_a="s3cret";`},
	{name: "Confluent, old authorizer", environ: "_AUTHORIZER_CLASS_NAME=kafka.security.auth.SimpleAclAuthorizer"},
	{name: "Confluent, authorizer of a plug-in", environ: "_AUTHORIZER_CLASS_NAME=com.example.Authorizer", rejection: "cannot run the class"},
	{name: "Confluent, its own variables", environ: "CONFLUENT_METRICS_ENABLE=true", warning: "CONFLUENT_METRICS_ENABLE: unknown variable"},
	{name: "misspelt key", environ: "_SSL_KEYSTORE_PASWORD=s3cret",
		warning: "KAFKA_SSL_KEYSTORE_PASWORD: unknown variable; it has no effect. Did you mean the key ssl.keystore.password?"},
	{name: "Apache, one of three combined nodes", environ: apacheQuorum + `_PROCESS_ROLES=broker,controller
		_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093
		_ADVERTISED_LISTENERS=PLAINTEXT://one:19092
		CLUSTER_ID=shop`,
		want: "listeners=PLAINTEXT://:9092,CONTROLLER://:9093"},
	{name: "Apache, controller", environ: apacheQuorum + "_PROCESS_ROLES=controller\n_LISTENERS=CONTROLLER://:9093", want: "advertised.listeners="},
	{name: "Apache, mounted file", environ: "_NUM_PARTITIONS=3", files: containerFiles{"/mnt/shared/config/server.properties": "num.partitions=2\nbroker.rack=a"},
		want: "num.partitions=3\nbroker.rack=a\nadvertised.listeners="},
	{name: "Bitnami, ZooKeeper and no listeners", environ: "CFG_ZOOKEEPER_CONNECT=zookeeper:2181\nALLOW_PLAINTEXT_LISTENER=yes",
		want: "advertised.listeners="},
	{name: "Bitnami, another published port", environ: "CFG_ADVERTISED_LISTENERS=PLAINTEXT://localhost:29092", want: "listeners=PLAINTEXT://:9092"},
	{name: "Bitnami, aliases", environ: bitnamiPlaintext + "_MAX_MESSAGE_BYTES=2000000\n_NUM_PARTITIONS=2", want: "message.max.bytes=2000000\nnum.partitions=2"},
	{name: "Bitnami's alias for another image", environ: "_LOGS_DIRS=/other", want: "log.dirs=", warning: "KAFKA_LOGS_DIRS: has no effect"},
	{name: "Bitnami, no voters", environ: bitnamiPlaintext, want: "controller.quorum.voters=0@localhost:9093"},
	{name: "Bitnami, initial controllers", environ: bitnamiPlaintext + "_INITIAL_CONTROLLERS=0@a:9093:AAAA,1@b:9093:BBBB",
		want: "controller.quorum.voters=0@a:9093,1@b:9093"},
	{name: "Bitnami, three nodes", environ: bitnamiPlaintext + "CFG_CONTROLLER_QUORUM_VOTERS=0@a:9093,1@b:9093,2@c:9093"},
	{name: "Bitnami, controller that joins", environ: bitnamiPlaintext + "CFG_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=other:9093", want: "controller.quorum.voters="},
	{name: "Bitnami, JKS in certs", environ: bitnamiClientTLS + "_CERTIFICATE_PASSWORD_FILE=/run/secrets/p",
		files: containerFiles{"/opt/bitnami/kafka/config/certs/kafka.keystore.jks": "",
			"/bitnami/kafka/config/certs/kafka.truststore.jks": "", "/run/secrets/p": "s3cret\n"},
		want: `ssl.keystore.location=/opt/bitnami/kafka/config/certs/kafka.keystore.jks
		ssl.truststore.location=/bitnami/kafka/config/certs/kafka.truststore.jks
		ssl.keystore.password=s3cret
		ssl.truststore.password=s3cret
		ssl.client.auth=required`},
	{name: "Bitnami, PEM in certs", environ: bitnamiClientTLS + "_TLS_TYPE=PEM\n_TLS_TRUSTSTORE_FILE=/ca.pem\n_CERTIFICATE_PASSWORD=s3cret",
		files: containerFiles{"/bitnami/kafka/config/certs/kafka.keystore.pem": "chain", "/bitnami/kafka/config/certs/kafka.keystore.key": "s3cret\nkey\n"},
		want: `ssl.keystore.key=s3cret<newline>key
		ssl.keystore.certificate.chain=chain
		ssl.truststore.location=/ca.pem
		ssl.truststore.type=PEM
		ssl.truststore.password=`},
	{name: "Bitnami, a store that its script copies", environ: bitnamiClientTLS + "CFG_SSL_TRUSTSTORE_LOCATION=/opt/bitnami/kafka/config/certs/ca.jks",
		files: containerFiles{"/bitnami/kafka/config/certs/ca.jks": ""}, want: "ssl.truststore.location=/bitnami/kafka/config/certs/ca.jks"},
	{name: "Bitnami, users of clients and nodes", environ: bitnamiAllSASL + `_CLIENT_USERS=shop
		_INTER_BROKER_PASSWORD=s3cret,2
		_CONTROLLER_PASSWORD=s3cret3`,
		want: `listener.name.client.plain.sasl.jaas.config=` + plainEntry + ` "user_shop"="s3cret";
		listener.name.internal.scram-sha-256.sasl.jaas.config=` + scramEntry + ` username="user" password="s3cret,2";
		listener.name.controller.sasl.enabled.mechanisms=PLAIN
		listener.name.controller.plain.sasl.jaas.config=` + plainEntry + ` username="controller_user" password="s3cret3" "user_controller_user"="s3cret3";
		barnabas.scram.users=SCRAM-SHA-256=[name="user",password="s3cret,2"]<newline>SCRAM-SHA-256=[name="shop",password="s3cret"]`},
	{name: "Bitnami, mounted JAAS file", environ: bitnamiSASL,
		files: containerFiles{"/opt/bitnami/kafka/config/kafka_jaas.conf": "KafkaServer { " + plainEntry + "; };"},
		want:  "jaas=/opt/bitnami/kafka/config/kafka_jaas.conf\nsasl.enabled.mechanisms=PLAIN\nlistener.name.client.plain.sasl.jaas.config="},
	{name: "Bitnami, JAAS file that its script writes",
		environ: bitnamiSASL + "_CLIENT_PASSWORDS=s3cret\n_OPTS=-Djava.security.auth.login.config=/opt/bitnami/kafka/config/kafka_jaas.conf",
		want:    "jaas=\nlistener.name.client.plain.sasl.jaas.config=" + plainEntry + ` "user_user"="s3cret";`},
	{name: "wurstmeister, host name and topics", environ: confluentZooKeeper + "_ADVERTISED_HOST_NAME=192.0.2.1\n_CREATE_TOPICS=a:2:1,b:1:3:compact,c",
		want: "advertised.listeners=\ntopics=a:2:1:0;b:1:3:1;", warning: `"c" is not created`},
	{name: "wurstmeister, only listeners", environ: "_ZOOKEEPER_CONNECT=zk\n_LISTENERS=PLAINTEXT://:9092\n_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092"},
	{name: "wurstmeister, one broker with an id", environ: confluentZooKeeper + "_LISTENERS=PLAINTEXT://kafka:9092"},
	{name: "wurstmeister, host name and listeners", environ: confluentZooKeeper + "_LISTENERS=PLAINTEXT://0.0.0.0:9092\n_ADVERTISED_HOST_NAME=one",
		want: "advertised.listeners=PLAINTEXT://one:9092"},
	{name: "confluent-local, only advertised listeners", environ: "_ADVERTISED_LISTENERS=PLAINTEXT://one:29092,PLAINTEXT_HOST://localhost:9092"},
	{name: "confluent-local, no id and roles", environ: "_LISTENERS=PLAINTEXT://one:9092,CONTROLLER://one:9093\n_CONTROLLER_QUORUM_VOTERS=1@one:9093",
		want: "node.id=1\ncontroller.listener.names=CONTROLLER"},
	{name: "one of several voters without an id", environ: "_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093\n_CONTROLLER_QUORUM_VOTERS=1@a:9093,2@b:9093",
		rejection: "node.id"},
	{name: "Bitnami, a controller without listeners", environ: "CFG_NODE_ID=0\nCFG_PROCESS_ROLES=broker,controller\nCFG_CONTROLLER_LISTENER_NAMES=CONTROLLER",
		want: "listeners=PLAINTEXT://:9092,CONTROLLER://:9093"},
	{name: "Bitnami, mostly aliases", environ: confluentZooKeeper + "CFG_LISTENERS=PLAINTEXT://:9094", want: "listeners=PLAINTEXT://:9094"},
	{name: "Confluent, a leftover host name", environ: confluentZooKeeper + "_ADVERTISED_HOST_NAME=one\n_ADVERTISED_LISTENERS=PLAINTEXT://one:19092",
		want: "listeners=PLAINTEXT://0.0.0.0:19092"},
	{name: "a directory of declarations", environ: "_BARNABAS_APPLY_FILES=/more.yaml", files: containerFiles{"/etc/barnabas/apply.d/a.yaml": ""},
		want: "barnabas.apply.files=/more.yaml,/etc/barnabas/apply.d"},
	{name: "wurstmeister, host name from a command", environ: confluentZooKeeper + "HOSTNAME_COMMAND=hostname",
		rejection: "HOSTNAME_COMMAND: Barnabas runs no commands"},
}

func TestShapesOfComposeFiles(t *testing.T) {
	for _, s := range composeShapes {
		t.Run(s.name, s.check)
	}
}

// closedShapes would let in more clients than the other image does, if they were taken at face value or ignored.
var closedShapes = []composeShape{
	{name: "no password for clients", environ: bitnamiSASL, rejection: "KAFKA_CLIENT_PASSWORDS: must be set"},
	{name: "users without passwords", environ: bitnamiSASL + "_CLIENT_USERS=a", rejection: "KAFKA_CLIENT_PASSWORDS: must be set"},
	{name: "fewer passwords than users", environ: bitnamiSASL + "_CLIENT_USERS=a,b\n_CLIENT_PASSWORDS=s3cret", rejection: "1 passwords for 2 users"},
	{name: "no password for brokers", environ: bitnamiAllSASL + "_CONTROLLER_PASSWORD=s3cret", rejection: "KAFKA_INTER_BROKER_PASSWORD: must be set"},
	{name: "no password for controllers", environ: bitnamiAllSASL + "_INTER_BROKER_PASSWORD=s3cret", rejection: "KAFKA_CONTROLLER_PASSWORD: must be set"},
	{name: "published password", environ: bitnamiSASL + "_CLIENT_PASSWORDS=bitnami", warning: "published default"},
	{name: "quote in a password", environ: bitnamiSASL + `_CLIENT_PASSWORDS=s3cret"`, rejection: "double quote"},
	{name: "password in place of a path", environ: bitnamiSASL + "_CLIENT_PASSWORDS_FILE=s3cret", rejection: "KAFKA_CLIENT_PASSWORDS_FILE: cannot read"},
	{name: "Bitnami's users for another image", environ: confluentSASL + "_OPTS=-Djava.security.auth.login.config=/jaas.conf\n_CLIENT_PASSWORDS=s3cret",
		want: "barnabas.scram.users=\nlistener.name.sasl_plaintext.plain.sasl.jaas.config=", warning: "KAFKA_CLIENT_PASSWORDS: has no effect"},
	{name: "Bitnami's users and one key with its prefix for another image",
		environ: confluentSASL + "_OPTS=-Djava.security.auth.login.config=/jaas.conf\n_CLIENT_PASSWORDS=s3cret\nCFG_NUM_PARTITIONS=2",
		want:    "barnabas.scram.users=\nlistener.name.sasl_plaintext.plain.sasl.jaas.config=", warning: "KAFKA_CLIENT_PASSWORDS: has no effect"},
	{name: "listener without a protocol beside TLS", environ: "_LISTENERS=SSL://:9092,CONTROLLER://:9093", rejection: "no security protocol defined"},
	{name: "grant that Bitnami ignores",
		environ:   bitnamiPlaintext + "CFG_AUTHORIZER_CLASS_NAME=kafka.security.authorizer.AclAuthorizer\n_ALLOW_EVERYONE_IF_NO_ACL_FOUND=true",
		rejection: "KAFKA_ALLOW_EVERYONE_IF_NO_ACL_FOUND: has no effect"},
	{name: "grant that Confluent ignores", environ: confluentSASL + "CFG_SUPER_USERS=User:ANONYMOUS", rejection: "KAFKA_CFG_SUPER_USERS: has no effect"},
	{name: "listener that Confluent ignores", environ: confluentSASL + "CFG_LISTENERS=SASL_PLAINTEXT://:9092,PLAINTEXT://:9093",
		rejection: "KAFKA_CFG_LISTENERS: has no effect"},
	{name: "exemption that Confluent ignores", environ: confluentTLS + "_SSL_TRUSTSTORE_FILENAME=ca.jks\n_TLS_SSL_CLIENT_AUTH=none", files: secretFiles,
		want: "listener.name.ssl.ssl.client.auth=", warning: "KAFKA_TLS_SSL_CLIENT_AUTH: has no effect"},
	{name: "grant in both forms", environ: bitnamiPlaintext + "CFG_SUPER_USERS=User:a\n_SUPER_USERS=User:a"},
	{name: "variables beside Bitnami's file", environ: "CFG_AUTHORIZER_CLASS_NAME=",
		files: containerFiles{"/bitnami/kafka/config/server.properties": "authorizer.class.name=kafka.security.authorizer.AclAuthorizer"},
		want:  "authorizer.class.name=kafka.security.authorizer.AclAuthorizer", warning: "KAFKA_CFG_AUTHORIZER_CLASS_NAME: has no effect"},
	{name: "file in a directory of choice", environ: "_MOUNTED_CONF_DIR=/config",
		files: containerFiles{"/config/server.properties": "broker.rack=a"}, want: "broker.rack=a"},
	{name: "file that cannot be read", files: containerFiles{"/mnt/shared/config/server.properties": unreadable}, rejection: "permission denied"},
	{name: "file that wurstmeister edits", environ: confluentZooKeeper,
		files: containerFiles{"/opt/kafka/config/server.properties": ""}, rejection: "/opt/kafka/config/server.properties"},
	{name: "file that Bitnami edits", files: containerFiles{"/opt/bitnami/kafka/config/server.properties": ""},
		rejection: "/opt/bitnami/kafka/config/server.properties"},
	{name: "script", files: containerFiles{"/docker-entrypoint-initdb.d/acls.sh": ""}, rejection: "acls.sh: Barnabas runs no scripts"},
	{name: "second key in a value", environ: "_BROKER_RACK=a<newline>ssl.key.password=s3cret", rejection: "KAFKA_BROKER_RACK: the value has several lines"},
	{name: "client certificates and no trust store", environ: confluentTLS, files: secretFiles, rejection: "has no trust store"},
	{name: "JVM property from a file", environ: "_OPTS_FILE=/opts", files: containerFiles{"/opts": "-Docsp.enable=true"}, rejection: "ocsp.enable"},
	{name: "Bitnami's stores and only aliases", environ: "_LISTENERS=SSL://:9093\n_INTER_BROKER_LISTENER_NAME=SSL",
		files: containerFiles{"/bitnami/kafka/config/certs/kafka.keystore.jks": "", "/bitnami/kafka/config/certs/kafka.truststore.jks": ""},
		want:  "ssl.client.auth=required"},
}

func TestImageIsNoMoreOpenThanOtherImages(t *testing.T) {
	for _, s := range closedShapes {
		t.Run(s.name, s.check)
	}
}
