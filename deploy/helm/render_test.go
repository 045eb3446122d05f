//go:build peers

package main

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"sigs.k8s.io/yaml"
)

// kinds are the types that Kubernetes decodes the chart's objects into. Secret is not among them: no rendering may have one.
var kinds = map[string]func() any{
	"StatefulSet":         func() any { return new(appsv1.StatefulSet) },
	"Service":             func() any { return new(corev1.Service) },
	"PodDisruptionBudget": func() any { return new(policyv1.PodDisruptionBudget) },
	"NetworkPolicy":       func() any { return new(networkingv1.NetworkPolicy) },
	"ConfigMap":           func() any { return new(corev1.ConfigMap) },
	"ServiceAccount":      func() any { return new(corev1.ServiceAccount) },
	"Job":                 func() any { return new(batchv1.Job) },
	"Ingress":             func() any { return new(networkingv1.Ingress) },
	"Role":                func() any { return new(rbacv1.Role) },
	"RoleBinding":         func() any { return new(rbacv1.RoleBinding) },
	"ClusterRole":         func() any { return new(rbacv1.ClusterRole) },
	"ClusterRoleBinding":  func() any { return new(rbacv1.ClusterRoleBinding) },
}

// decode reads the manifests as strictly as Kubernetes can: unknown fields are errors. Each object is in the result as
// KIND/NAME, and the last of its kind as KIND too.
func decode(t *testing.T, manifests string) map[string]any {
	t.Helper()
	objects := map[string]any{}
	for _, document := range strings.Split(manifests, "---\n") {
		var head struct {
			Kind     string
			Metadata struct{ Name string }
		}
		if err := yaml.Unmarshal([]byte(document), &head); err != nil {
			t.Fatalf("%v\n%s", err, document)
		}
		id := head.Kind + "/" + head.Metadata.Name
		if head.Kind == "" {
			continue
		} else if objects[id] != nil {
			t.Fatalf("%s is there twice", id)
		}
		if _, isCustom := definitions[head.Kind]; isCustom {
			objects[id] = document
			continue
		}
		newObject := kinds[head.Kind]
		if newObject == nil {
			t.Fatalf("unexpected kind %q", head.Kind)
		}
		object := newObject()
		if err := yaml.UnmarshalStrict([]byte(document), object); err != nil {
			t.Fatalf("%s: %v\n%s", head.Kind, err, document)
		}
		objects[head.Kind], objects[id] = object, object
	}
	return objects
}

func TestChartRendersValidObjects(t *testing.T) {
	var settings map[string]any
	err := yaml.Unmarshal([]byte(`
log.retention.bytes: 1073741824
log.cleaner.min.cleanable.ratio: 0.25
auto.create.topics.enable: false
sasl.enabled.mechanisms: [PLAIN, SCRAM-SHA-512]
ssl.client.auth: required # instead of the chart's own
ssl.key.password: pa$$word
`), &settings)
	if err != nil {
		t.Fatal(err)
	}
	for name, values := range map[string]map[string]any{
		"defaults": {},
		"cluster":  {"replicas": 3},
		"everything": {
			"replicas": 3, "clusterId": "5L6g3nShT-eMCtK--X86sw", "podMonitor": map[string]any{"enabled": true}, "metrics": map[string]any{"anonymous": true},
			"tls": map[string]any{"secretName": "barnabas-tls"}, "listener": map[string]any{"securityProtocol": "SSL"},
			"config":       settings,
			"env":          []any{map[string]any{"name": "KAFKA_SUPER_USERS", "value": "User:admin"}},
			"nodeSelector": map[string]any{"disk": "ssd"},
			"tolerations":  []any{map[string]any{"operator": "Exists"}},
			"affinity":     map[string]any{"nodeAffinity": map[string]any{}},
			"persistence":  map[string]any{"storageClassName": "fast"},
			"networkPolicy": map[string]any{"clients": []any{map[string]any{"podSelector": map[string]any{}}},
				"monitoring": []any{map[string]any{"namespaceSelector": map[string]any{}}}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			text, err := yaml.Marshal(values)
			if err != nil {
				t.Fatal(err)
			}
			manifests, err := renderYAML(t, string(text))
			if err != nil {
				t.Fatal(err)
			}
			objects := decode(t, manifests)
			for _, kind := range []string{"Service", "PodDisruptionBudget", "NetworkPolicy", "Job"} {
				if objects[kind] == nil {
					t.Errorf("no %s in %v", kind, slices.Sorted(maps.Keys(objects)))
				}
			}
			env := map[string]string{}
			for _, v := range objects["StatefulSet"].(*appsv1.StatefulSet).Spec.Template.Spec.Containers[0].Env {
				if _, twice := env[v.Name]; twice {
					t.Errorf("%s is set twice", v.Name)
				}
				env[v.Name] = v.Value
			}
			if name == "everything" {
				for key, want := range map[string]string{
					"KAFKA_LOG_RETENTION_BYTES": "1073741824", "KAFKA_LOG_CLEANER_MIN_CLEANABLE_RATIO": "0.25", "KAFKA_SSL_CLIENT_AUTH": "required",
					"KAFKA_AUTO_CREATE_TOPICS_ENABLE": "false", "KAFKA_SASL_ENABLED_MECHANISMS": "PLAIN,SCRAM-SHA-512",
					"KAFKA_SSL_KEY_PASSWORD": "pa$$$$word", // $$ is a $ in a pod
				} {
					if env[key] != want {
						t.Errorf("%s is %q, want %q", key, env[key], want)
					}
				}
			}
			if name != "defaults" {
				if voters := strings.Count(env["KAFKA_CONTROLLER_QUORUM_VOTERS"], "@"); voters != 3 || env["KAFKA_MIN_INSYNC_REPLICAS"] != "2" {
					t.Errorf("a cluster of three has the environment %v", env)
				}
			}
		})
	}
}

// Release names have up to 53 characters, as tools make them for preview environments. Kubernetes takes the names of all objects, and no two
// releases share them.
func TestObjectNamesKeepKubernetesBounds(t *testing.T) {
	needHelm(t)
	label := regexp.MustCompile(`^[a-z]([-a-z0-9]*[a-z0-9])?$`)
	long := "preview-environment-of-pull-request-1234-for-shop"
	seen := map[string]string{}
	for _, release := range []string{"barnabas", "orders", long, long + "-a", long + "-b",
		"preview-environment-of-pull-request-1234-shop-barnabas"[:53], "1234-orders", "shop.orders", "shop-orders"} {
		manifests, err := renderRelease(release, "{replicas: 3, imagePullSecrets: [{name: registry}]}")
		if err != nil {
			t.Fatal(err)
		}
		set := decode(t, manifests)["StatefulSet"].(*appsv1.StatefulSet)
		if other, taken := seen[set.Name]; taken {
			t.Errorf("releases %s and %s have the same objects", release, other)
		}
		seen[set.Name] = release
		for _, match := range regexp.MustCompile(`(?m)^  name: (.*)$`).FindAllStringSubmatch(manifests, -1) {
			if name := match[1]; !label.MatchString(name) || len(name) > 63 {
				t.Errorf("release %s has an object called %s", release, name)
			}
		}
		if revision := set.Name + "-5d4f8c7b9d"; len(revision) > 63 { // the label controller-revision-hash of each pod
			t.Errorf("release %s: no pod can have the label %s", release, revision)
		}
		if secrets := set.Spec.Template.Spec.ImagePullSecrets; len(secrets) != 1 || secrets[0].Name != "registry" {
			t.Errorf("the image is pulled with %v", secrets)
		}
	}
	if seen["barnabas"] != "barnabas" || seen["orders-barnabas"] != "orders" {
		t.Errorf("names %v", seen)
	}
}

func TestBrokersTakeANamedClusterSecret(t *testing.T) {
	manifests, err := renderYAML(t, "{replicas: 3, clusterSecretName: made-before}")
	if err != nil {
		t.Fatal(err)
	}
	objects := decode(t, manifests)
	if job := objects["Job/barnabas-secrets"]; job != nil {
		t.Errorf("the chart makes a secret all the same: %v", job)
	}
	env := objects["StatefulSet"].(*appsv1.StatefulSet).Spec.Template.Spec.Containers[0].Env
	i := slices.IndexFunc(env, func(v corev1.EnvVar) bool { return v.Name == "KAFKA_BARNABAS_CLUSTER_SECRET" })
	if i < 0 || env[i].ValueFrom.SecretKeyRef.Name != "made-before" {
		t.Errorf("environment %v", env)
	}
}

// The plain manifests are the chart's. `make manifests` writes them.
func TestManifestsAreRendered(t *testing.T) {
	needHelm(t)
	for file, values := range manifests {
		want, err := helmTemplate("barnabas", "barnabas", values)
		if err != nil {
			t.Fatal(err)
		}
		if content, err := os.ReadFile(file); err != nil || string(content) != want {
			t.Errorf("%s differs from the chart, %v; run `make manifests`", file, err)
		}
	}
}
