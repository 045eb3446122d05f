package strimzi

import (
	"io/fs"
	"log/slog"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/node/extensions"
	"github.com/barnabas-broker/barnabas/log"
)

func TestScript(t *testing.T) {
	for line, want := range map[string]string{
		"/usr/bin/barnabas start --env --import /opt/kafka/kafka_run.sh": "/opt/kafka/kafka_run.sh",
		"/opt/kafka/kafka_run.sh":                "/opt/kafka/kafka_run.sh",
		"/opt/kafka/kafka_readiness.sh":          "/opt/kafka/kafka_readiness.sh",
		"/opt/kafka/kafka_liveness.sh":           "/opt/kafka/kafka_liveness.sh",
		"/usr/bin/barnabas start --env --import": "",
		"barnabas topic create kafka_run.sh":     "",
		"barnabas":                               "",
	} {
		if got := Script(strings.Fields(line)); got != want {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}

// files lists what is in the pod's directory, which has its volumes.
func (p *testPod) files() (paths []string) {
	_ = filepath.WalkDir(p.Home, func(path string, _ fs.DirEntry, err error) error {
		paths = append(paths, path)
		return err
	})
	return paths
}

// checkRejected checks that the start ends with one line that has a text, and creates nothing.
func (p *testPod) checkRejected(want string) {
	p.t.Helper()
	p.writeSettings()
	before := p.files()
	err := p.call(startScript)
	if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\n") {
		p.t.Errorf("got %v, want one line with %q", err, want)
	}
	if after := p.files(); !slices.Equal(before, after) {
		p.t.Errorf("the files were %v, and are %v", before, after)
	}
}

func (p *testPod) addApacheKafka() {
	writeFiles(p.t, p.Home, map[string]string{startScript + apacheSuffix: ""})
}

func (p *testPod) addApacheMetadata() {
	writeFiles(p.t, filepath.Join(p.volumes[0], "__cluster_metadata-0"), map[string]string{"00000000000000000000.log": "records"})
}

func TestWhatCannotWorkStopsThePod(t *testing.T) {
	set := func(key, value string) func(*testPod) { return func(p *testPod) { p.settings[key] = value } }
	export := func(variable string) func(*testPod) {
		return func(p *testPod) { p.Environ = append(p.Environ, variable) }
	}
	for want, change := range map[string]func(*testPod){
		"cannot run the class io.strimzi.kafka.quotas.StaticQuotaCallback": set("client.quota.callback.class", "io.strimzi.kafka.quotas.StaticQuotaCallback"),
		"cannot run the class com.example.Authorizer":                      set("authorizer.class.name", "com.example.Authorizer"),
		"cannot run the class com.example.Tiers":                           set("remote.log.storage.manager.class.name", "com.example.Tiers"),
		"does not have this config provider":                               set("config.providers.strimzienv.class", "com.example.Vault"),
		"403 Forbidden: no permission":                                     set("barnabas.cluster.secret", "${strimzisecrets:kafka/other:key}"),
		"has no key other.crt":                                             set("barnabas.cluster.secret", "${strimzisecrets:shop-trust-bundle:other.crt}"),
		"asks for JMX":                                                     export("STRIMZI_JMX_ENABLED=true"),
		"revoked certificates would be accepted":                           export("STRIMZI_JAVA_SYSTEM_PROPERTIES=-Docsp.enable=true"),
		"must be true or false":                                            export("BARNABAS_ENABLED=yes"),
		"this image has no Apache Kafka":                                   export("BARNABAS_ENABLED=false"),
		"belongs to a controller of Apache Kafka":                          (*testPod).addApacheMetadata,
		"9.9-IV0 is none of":                                               func(p *testPod) { writeFiles(t, p.file(""), map[string]string{releaseFile: "9.9-IV0"}) },
		"metadata.version is empty":                                        func(p *testPod) { writeFiles(t, p.file(""), map[string]string{releaseFile: ""}) },
		"controllers stay Apache Kafka": func(p *testPod) {
			p.addApacheKafka()
			export("BARNABAS_ENABLED=true")(p)
		},
	} {
		t.Run(want, func(t *testing.T) {
			p := newOperator(t, "broker,controller").pods[0]
			change(p)
			p.checkRejected(want)
		})
	}
}

func TestOldOperatorIsNamed(t *testing.T) {
	for key, value := range map[string]string{
		"keystore.location":       "/tmp/kafka/cluster.keystore.p12",
		"truststore.certificates": "${strimzisecrets:kafka/shop-cluster-ca-cert:*.crt}",
	} {
		p := newOperator(t, "broker,controller").pods[0]
		p.settings["listener.name.controlplane-9090.ssl."+key] = value
		p.checkRejected("needs Strimzi 0.50.1 or newer")
	}
}

// The class of a login is checked when its listener opens.
func TestPluginOfAListenerStopsThePod(t *testing.T) {
	p := newOperator(t, "broker,controller").pods[0]
	const prefix, class = "listener.name.scram-9093.", "io.strimzi.kafka.oauth.server.plain.JaasServerOauthOverPlainValidatorCallbackHandler"
	p.settings[prefix+"sasl.enabled.mechanisms"] = "PLAIN"
	p.settings[prefix+"plain.sasl.server.callback.handler.class"] = class
	p.settings[prefix+"plain.sasl.jaas.config"] = "org.apache.kafka.common.security.plain.PlainLoginModule required;"
	p.writeSettings()
	c := must(p.Begin(filepath.Join(p.Home, startScript), t.Output()))
	err := p.Run(t.Context(), node.Options{Config: c, Extensions: extensions.All{}, Logger: slog.New(slog.DiscardHandler), NoSync: true})
	if err == nil || !strings.Contains(err.Error(), class) {
		t.Errorf("got %v", err)
	}
	t.Log(err)
}

func TestBrokerTakesTheVolumesOfApacheKafka(t *testing.T) {
	p := newOperator(t, "controller", "broker").pods[1]
	p.addApacheKafka()
	p.addApacheMetadata()
	p.Environ = append(p.Environ, "BARNABAS_ENABLED=true")
	p.settings["broker.rack"] = "rack-${strimzienv:STRIMZI_BROKER_ID}"
	p.writeSettings()
	c, err := p.Begin(filepath.Join(p.Home, startScript), t.Output())
	if err != nil || c.Broker().Rack != "rack-1" {
		t.Fatalf("got %v, %v", c, err)
	}
}

// Barnabas was killed during a rollback. The second volume is new, and has no directory yet.
func TestJournalIsAppliedBeforeApacheKafkaStarts(t *testing.T) {
	p := newOperator(t, "controller", "broker").pods[1]
	p.addApacheKafka()
	p.writeSettings()
	journal := filepath.Join(p.volumes[0], log.JournalDirName)
	writeFiles(t, journal, map[string]string{"1": ""})
	for _, script := range []string{livenessScript, startScript} {
		// The scripts of Apache Kafka cannot be executed here, so the call returns where it would have replaced the process.
		if err := p.call(script); err == nil || !strings.HasPrefix(err.Error(), "run "+filepath.Join(p.Home, script+apacheSuffix)) {
			t.Fatalf("%s: %v", script, err)
		}
		if _, err := os.Stat(journal); os.IsNotExist(err) != IsStart(script) {
			t.Errorf("the journal after %s: %v", script, err)
		}
	}
}

func TestMetadataStaysOnItsVolume(t *testing.T) {
	t.Parallel()
	p := newOperator(t, "broker,controller").pods[0]
	p.start()
	p.awaitReady()
	p.stop()

	added := filepath.Join(p.Home, "data-2", "kafka-log0")
	p.settings["log.dirs"] = added + "," + p.settings["log.dirs"]
	p.settings["metadata.log.dir"] = added
	p.checkRejected("the metadata of this node is in " + p.volumes[0])
	p.settings["metadata.log.dir"] = p.volumes[0]
	p.start()
	p.awaitReady()
	p.stop()

	p.addApacheKafka()
	if err := p.checkNoStore(); err == nil {
		t.Error("Apache Kafka may start on the volumes of a controller of Barnabas")
	}
	if err := os.Remove(filepath.Join(p.Home, startScript+apacheSuffix)); err != nil {
		t.Fatal(err)
	}

	if err := os.RemoveAll(p.volumes[0]); err != nil {
		t.Fatal(err)
	}
	p.settings["log.dirs"], p.settings["metadata.log.dir"] = p.volumes[1], p.volumes[1]
	p.checkRejected("the metadata of this node was in " + p.volumes[0])
}

// The operator restarts a pod that stays unready, unless it reports a recovery.
func TestRecoveryIsReported(t *testing.T) {
	var a agent
	a.enter(node.PhaseRecovering)
	w := httptest.NewRecorder()
	a.serveState(w, nil)
	if w.Body.String() != `{"brokerState":2}` || a.isReady() {
		t.Errorf("state %s, ready %v", w.Body, a.isReady())
	}
}
