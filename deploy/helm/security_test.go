//go:build peers

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
)

// openPorts returns the ports that the network policy opens to all pods.
func openPorts(objects map[string]any) (ports []string) {
	for _, rule := range objects["NetworkPolicy"].(*networkingv1.NetworkPolicy).Spec.Ingress {
		for _, p := range rule.Ports {
			if len(rule.From) == 0 {
				ports = append(ports, p.Port.String())
			}
		}
	}
	return ports
}

func TestSecurityMustBeChosen(t *testing.T) {
	needHelm(t)
	for _, values := range []string{"", "replicas: 3", "security: null", "security: {enabled: null}"} {
		_, err := helmTemplate("barnabas", "barnabas", values)
		if err == nil || !strings.Contains(err.Error(), "security.enabled=true") || !strings.Contains(err.Error(), "security.enabled=false") {
			t.Errorf("%q: got %v, want an error that names both values", values, err)
		}
	}
}

func TestMetricsAreClosedByDefault(t *testing.T) {
	for _, values := range []string{"", "{metrics: null, console: null, http: null, files: null, secretConfig: " +
		"null, external: null, racks: null, declared: null, service: null, serviceAccount: null}"} { // the latter as of an earlier chart
		manifests, err := renderYAML(t, values)
		if err != nil {
			t.Fatal(err)
		}
		objects := decode(t, manifests)
		env := environment(t, objects["StatefulSet"].(*appsv1.StatefulSet), new(corev1.Secret), 0)
		if ports := openPorts(objects); !slices.Equal(ports, []string{"clients"}) || !slices.Contains(env, "KAFKA_BARNABAS_ADMIN_PROBES_ONLY=true") {
			t.Errorf("open ports %v, environment %v", ports, env)
		}
	}
	for values, missing := range map[string]string{
		"podMonitor: {enabled: true}":                                                           "metrics.port",
		"{podMonitor: {enabled: true}, metrics: {anonymous: true}}":                             "networkPolicy.monitoring",
		"{podMonitor: {enabled: true}, metrics: {port: 9646}, networkPolicy: {enabled: false}}": "loginSecretName",
	} {
		if _, err := renderYAML(t, values); err == nil || !strings.Contains(err.Error(), missing) {
			t.Errorf("%s: %v", values, err)
		}
	}
}

// The values are those of the secure cluster in the documentation, with all HTTP listeners.
func TestChartRunsWithStrictProfile(t *testing.T) {
	page, err := os.ReadFile("../../docs/guides/kubernetes.md")
	if err != nil {
		t.Fatal(err)
	}
	documented := regexp.MustCompile(`(?s)cat > secure.yaml <<END\n(.*?)END\n`).FindSubmatch(page)
	manifests, err := renderYAML(t, string(documented[1])+`
console: {port: 9645}
http: {port: 8081}
metrics: {port: 9646}
podMonitor: {enabled: true, loginSecretName: prometheus}
networkPolicy: {monitoring: [{podSelector: {matchLabels: {app: prometheus}}}]}
files: [{mountPath: /etc/barnabas/kerberos, secret: {secretName: keytab}}]
`)
	if err != nil {
		t.Fatal(err)
	}
	objects := decode(t, manifests)
	set := objects["StatefulSet"].(*appsv1.StatefulSet)
	pod := set.Spec.Template.Spec
	if mount, volume := pod.Containers[0].VolumeMounts[2], pod.Volumes[1]; mount.MountPath != "/etc/barnabas/kerberos" ||
		mount.Name != volume.Name || volume.Secret.SecretName != "keytab" {
		t.Errorf("mount %v of volume %v", mount, volume)
	}
	if ports := openPorts(objects); !slices.Equal(ports, []string{"clients", "console", "http"}) || len(pod.Containers[0].Ports) != 6 {
		t.Errorf("open ports %v of %v", ports, pod.Containers[0].Ports)
	}

	secret := generatedSecret()
	secret.Data["users"] = []byte("SCRAM-SHA-512=[name=admin,password=a-long-secret]")
	secret.Data["login"] = []byte(`org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password="a-long-secret";`)
	env := environment(t, set, secret, 0)
	for _, want := range []string{"KAFKA_SECURITY_PROFILE=strict", "KAFKA_BARNABAS_CONSOLE_LISTENER=HTTPS://:9645",
		"KAFKA_BARNABAS_SCRAM_USERS=${pod:/etc/barnabas/settings:barnabas.scram.users}"} {
		if !slices.Contains(env, want) {
			t.Errorf("%s is not in %v", want, env)
		}
	}
	env = mountSettings(t, pod, secret, env)
	// The other files of a pod are not here, so doctor has findings about them. It examines them only if the settings are accepted.
	doctor := exec.Command("go", "run", "-trimpath", "./cmd/barnabas", "doctor", "--env", "--offline")
	doctor.Dir, doctor.Env = "../..", slices.Concat(os.Environ(), env, []string{"CGO_ENABLED=0"})
	if out, _ := doctor.CombinedOutput(); strings.Contains(string(out), "security.profile=strict:") || !strings.Contains(string(out), "tls-combined.pem") {
		t.Errorf("doctor says:\n%s", out)
	}
}

// mountSettings writes the files of secretConfig to a temporary directory, and returns the variables with that directory.
func mountSettings(t *testing.T, pod corev1.PodSpec, secret *corev1.Secret, env []string) (moved []string) {
	t.Helper()
	dir := t.TempDir()
	mounts := pod.Containers[0].VolumeMounts
	mount := slices.IndexFunc(mounts, func(m corev1.VolumeMount) bool { return m.MountPath == "/etc/barnabas/settings" })
	if mount < 0 {
		t.Fatalf("the mounts are %v", mounts)
	}
	volume := pod.Volumes[slices.IndexFunc(pod.Volumes, func(v corev1.Volume) bool { return v.Name == mounts[mount].Name })]
	for _, source := range volume.Projected.Sources {
		item := source.Secret.Items[0]
		if err := os.WriteFile(filepath.Join(dir, item.Path), secret.Data[item.Key], 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, v := range env {
		moved = append(moved, strings.ReplaceAll(v, mounts[mount].MountPath, dir))
	}
	return moved
}

// A broker does not start if the file of a secret is missing, or if its config provider is.
func TestSecretSettingsCannotStayUnresolved(t *testing.T) {
	const setting = "secretConfig: {ssl.key.password: {name: a, key: b}}\n"
	for values, name := range map[string]string{
		"secretConfig: {ssl.key.password: {name: a, key: b, optional: true}}": "optional",
		"secretConfig: {ssl.key.password: {name: a}}":                         "key",
		"secretConfig: {a/b: {name: a, key: b}}":                              "a/b",
		setting + "env: [{name: KAFKA_CONFIG_PROVIDERS, value: env}]":         "KAFKA_CONFIG_PROVIDERS",
		setting + "config: {config.providers.pod.class: other}":               "provider pod",
	} {
		if _, err := renderYAML(t, values); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: error %v, want one with %s", values, err, name)
		}
	}
}

// All listeners need a login, and config adds to the lists that the brokers depend on.
func TestOneSwitchGivesStrictSettings(t *testing.T) {
	objects := mustRender(t, secure+"external: {type: NodePort}\nconfig: {super.users: 'User:ops', config.providers: env}")
	secret := generatedSecret()
	env := environment(t, objects["StatefulSet"].(*appsv1.StatefulSet), secret, 0)
	for _, want := range []string{
		"KAFKA_SECURITY_PROFILE=strict",
		"KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CLIENTS:SASL_SSL,EXTERNAL:SASL_SSL,REPLICATION:SASL_SSL",
		"KAFKA_INTER_BROKER_LISTENER_NAME=REPLICATION",
		"KAFKA_BARNABAS_AUDIT_LOG_FILE=/var/lib/barnabas/audit.log",
		"KAFKA_SUPER_USERS=User:admin;User:barnabas-node;User:barnabas-job;User:ops",
		"KAFKA_BARNABAS_NODE_PRINCIPALS=User:barnabas-node",
		"KAFKA_SASL_ENABLED_MECHANISMS=SCRAM-SHA-512",
		"KAFKA_LISTENER_NAME_CLIENTS_SASL_ENABLED_MECHANISMS=SCRAM-SHA-512,SCRAM-SHA-256",
		"KAFKA_CONFIG_PROVIDERS=pod,env",
	} {
		if !slices.Contains(env, want) {
			t.Errorf("%s is not in %v", want, env)
		}
	}
}

func TestSecureClusterTakesARescueUser(t *testing.T) {
	objects := mustRender(t, secure+"secretConfig: {barnabas.scram.users: {name: rescue, key: users}}")
	env := fmt.Sprint(environment(t, objects["StatefulSet"].(*appsv1.StatefulSet), generatedSecret(), 0))
	if !strings.Contains(env, ":job-password}];${pod:/etc/barnabas/settings:barnabas.scram.users}") {
		t.Errorf("the variables are %s", env)
	}
}

func TestClientListenerKeepsTheMechanismOfJobs(t *testing.T) {
	for setting, want := range map[string]string{
		"sasl.enabled.mechanisms: [SCRAM-SHA-512, OAUTHBEARER]":      "SCRAM-SHA-512,OAUTHBEARER,SCRAM-SHA-256",
		"sasl.enabled.mechanisms: 'SCRAM-SHA-512, SCRAM-SHA-256'":    "SCRAM-SHA-512,SCRAM-SHA-256",
		"listener.name.clients.sasl.enabled.mechanisms: OAUTHBEARER": "OAUTHBEARER,SCRAM-SHA-256",
	} {
		objects := mustRender(t, secure+"config: {"+setting+"}")
		env := environment(t, objects["StatefulSet"].(*appsv1.StatefulSet), generatedSecret(), 0)
		if !slices.Contains(env, "KAFKA_LISTENER_NAME_CLIENTS_SASL_ENABLED_MECHANISMS="+want) {
			t.Errorf("%s: the mechanisms are not %s in %v", setting, want, env)
		}
	}
}

func TestSecureClusterHasNoSecretInAVariable(t *testing.T) {
	manifests, err := renderYAML(t, secure+`
declared: {users: [{name: shop}]}
encryption: {secretName: key}
objectStore: {url: "s3://a/b", credentialsSecretName: store}
secretConfig: {barnabas.console.oidc.client.secret: {name: oidc, key: secret}}
`)
	if err != nil || strings.Contains(manifests, "secretKeyRef") {
		t.Fatalf("error %v\n%s", err, manifests)
	}
	objects := decode(t, manifests)
	env := environment(t, objects["StatefulSet"].(*appsv1.StatefulSet), new(corev1.Secret), 0)
	for _, want := range []string{"KAFKA_BARNABAS_ENCRYPTION=true", "KAFKA_BARNABAS_REMOTE_STORAGE_URL=s3://a/b"} {
		if !slices.Contains(env, want) {
			t.Errorf("%s is not in %v", want, env)
		}
	}
	// Each file that a setting names is one that the init container writes.
	pod := podOf(objects).Spec
	written := []string{"previous-cluster-secret"}
	if !slices.Contains(pod.InitContainers[0].Args, "--optional-secret="+written[0]) {
		t.Errorf("arguments %v", pod.InitContainers[0].Args)
	}
	logins := pod.Volumes[slices.IndexFunc(pod.Volumes, func(v corev1.Volume) bool { return v.Name == "logins" })]
	for _, source := range logins.Projected.Sources {
		if !*source.Secret.Optional {
			written = append(written, source.Secret.Items[0].Path)
		}
	}
	for _, m := range regexp.MustCompile(`\$\{pod:/run/barnabas:([^}]*)\}`).FindAllStringSubmatch(fmt.Sprint(env), -1) {
		if !slices.Contains(written, m[1]) {
			t.Errorf("the file %s may be missing", m[1])
		}
	}
}

func TestOnlyBrokersReachTheirListener(t *testing.T) {
	objects := mustRender(t, secure)
	var peers []networkingv1.NetworkPolicyPeer
	for _, rule := range objects["NetworkPolicy"].(*networkingv1.NetworkPolicy).Spec.Ingress {
		if slices.ContainsFunc(rule.Ports, func(p networkingv1.NetworkPolicyPort) bool { return p.Port.StrVal == "replication" }) {
			peers = append(peers, rule.From...)
		}
	}
	if len(peers) != 1 || peers[0].PodSelector.MatchLabels["app.kubernetes.io/name"] != "barnabas" || slices.Contains(openPorts(objects), "replication") {
		t.Errorf("the port is open to %v", peers)
	}
}

func TestValuesThatUndoSecurityAreRejected(t *testing.T) {
	for values, name := range map[string]string{
		"env: [{name: KAFKA_CONFIG_PROVIDERS, value: env}]":                 "KAFKA_CONFIG_PROVIDERS",
		"secretConfig: {config.providers: {name: a, key: b}}":               "KAFKA_CONFIG_PROVIDERS",
		"config: {config.providers.pod.param.allowed.paths: /a}":            "provider pod",
		"config: {barnabas.node.principals: ''}":                            "barnabas.node.principals",
		"config: {inter.broker.listener.name: CLIENTS}":                     "inter.broker.listener.name",
		"declared: {users: [{name: barnabas-job}]}":                         "barnabas-job",
		"declared: {prune: [barnabas-j]}":                                   "would delete a user",
		"listener: {port: 9091}":                                            "9091",
		"objectStore: {endpoint: 'https://a'}":                              "objectStore.url",
		"encryption: {secretName: a}\nconfig: {barnabas.encryption: false}": "barnabas.encryption",
	} {
		if _, err := renderYAML(t, secure+values); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: error %v, want one with %s", values, err, name)
		}
	}
}
