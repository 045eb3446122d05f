//go:build peers

package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
)

func TestValuesArriveAsWritten(t *testing.T) {
	objects := mustRender(t, `
image: {tag: "1.10"}
clusterSecretName: "123"
tls: {secretName: "true"}
serviceAccount: {name: "007"}
persistence: {size: 10737418240, storageClassName: "-"}
commonLabels: {tier: all}
podLabels: {tier: brokers}
config: {a: 9007199254740991, b: "9223372036854775807", c: [20261228, 0.00001], d: -1}
`)
	set := objects["StatefulSet"].(*appsv1.StatefulSet)
	env := environment(t, set, new(corev1.Secret), 0)
	for _, want := range []string{"KAFKA_A=9007199254740991", "KAFKA_B=9223372036854775807", "KAFKA_C=20261228,0.00001", "KAFKA_D=-1"} {
		if !slices.Contains(env, want) {
			t.Errorf("%s is not in %v", want, env)
		}
	}
	pod, claim := set.Spec.Template, set.Spec.VolumeClaimTemplates[0].Spec
	got := fmt.Sprintf("%s %s %s %s %d %q", pod.Spec.Containers[0].Image, pod.Spec.Volumes[0].Secret.SecretName, pod.Spec.ServiceAccountName,
		pod.Labels["tier"], claim.Resources.Requests.Storage().Value(), *claim.StorageClassName)
	if want := `barnabas:1.10 true 007 brokers 10737418240 ""`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	manifests, err := renderRelease("1234", "")
	if err != nil || strings.Contains(manifests, "instance: 1234") {
		t.Errorf("the name of the release becomes a number, or: %v", err)
	}
}

func TestValuesThatWouldChangeAreRejected(t *testing.T) {
	for values, name := range map[string]string{
		"config: {log.flush.interval.messages: 9223372036854775807}":            "config.log.flush.interval.messages",
		"config: {a: [1, -9007199254740993]}":                                   "config.a.1",
		"declared: {topics: [{name: a, config: {flush.ms: 9007199254740993}}]}": "declared.topics.0.config.flush.ms",
		"image: {tag: 1.10}":                                 "image/tag",
		"commonLabels: {app.kubernetes.io/name: shop}":       "app.kubernetes.io/name",
		"podLabels: {app.kubernetes.io/version: a}":          "podLabels",
		"jobs: {podLabels: {app.kubernetes.io/instance: a}}": "jobs.podLabels",
		"jobs: {resources: {request: {}}}":                   "request",
		"fullnameOverride: Shop":                             "fullnameOverride",
	} {
		if _, err := renderYAML(t, values); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: error %v, want one with %s", values, err, name)
		}
	}
}

func TestAliasesShareNeitherObjectsNorPods(t *testing.T) {
	const values = secure + "racks: {enabled: true}\nexternal: {type: NodePort}\ndeclared: {users: [{name: shop}]}\n"
	east, west := mustRender(t, values), mustRender(t, values+"fullnameOverride: west")
	for id := range east {
		if strings.Contains(id, "/") && west[id] != nil {
			t.Errorf("both have %s", id)
		}
	}
	const instance = "app.kubernetes.io/instance"
	if east["Service/barnabas"].(*corev1.Service).Spec.Selector[instance] == podOf(west).Labels[instance] {
		t.Error("the Service of one cluster selects the pods of the other")
	}
}

func TestAliasesGetTheirOwnNames(t *testing.T) {
	needHelm(t)
	parent := t.TempDir()
	const chart = `{apiVersion: v2, name: shop, version: 1.0.0, dependencies: [{name: barnabas, version: "*"},
  {name: barnabas, version: "*", alias: east}, {name: barnabas, version: "*", alias: west_2}, {name: barnabas, version: "*", alias: West-2}]}`
	if err := errors.Join(os.CopyFS(filepath.Join(parent, "charts/barnabas"), os.DirFS("barnabas")),
		os.WriteFile(filepath.Join(parent, "Chart.yaml"), []byte(chart), 0o644)); err != nil {
		t.Fatal(err)
	}
	const values = `
barnabas: &all {replicas: 3, security: {enabled: true}, racks: {enabled: true}, external: {type: LoadBalancer}, declared: {users: [{name: a}]}}
east: *all
west_2: *all
West-2: *all
`
	for release, ordinary := range map[string]string{"shop": "shop-barnabas", "barnabas": "barnabas"} {
		manifests, err := helmTemplate(release, parent, values)
		if err != nil {
			t.Fatal(err)
		}
		names := map[string]string{}                   // by the label that selects the pods
		for id, object := range decode(t, manifests) { // it fails for an object that is there twice
			if set, isSet := object.(*appsv1.StatefulSet); isSet && id != "StatefulSet" {
				names[set.Spec.Selector.MatchLabels["app.kubernetes.io/instance"]] = set.Name
				if strings.ContainsAny(set.Name, "W_") {
					t.Errorf("no Service can have the name %s", set.Name)
				}
			}
		}
		if len(names) != 4 || names[release] != ordinary || names[release+"-east"] != release+"-east" {
			t.Errorf("release %s has the StatefulSets %v", release, names)
		}
	}
}

func TestJobsHaveValuesOfTheirOwn(t *testing.T) {
	const brokers = secure + `
declared: {users: [{name: shop}]}
resources: {requests: {cpu: 6, memory: 24Gi}, limits: {memory: 24Gi}}
nodeSelector: {pool: kafka}
podAnnotations: {sidecar: "true"}
`
	for jobs, want := range map[string]string{
		"": "64Mi map[pool:kafka] map[]",
		"jobs: {resources: {requests: {memory: 1Gi}}, nodeSelector: {}, podAnnotations: {a: b}}": "1Gi map[] map[a:b]",
	} {
		for id, object := range mustRender(t, brokers+jobs) {
			job, isJob := object.(*batchv1.Job)
			if !isJob {
				continue
			}
			pod := job.Spec.Template
			for _, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
				if got := fmt.Sprint(c.Resources.Requests.Memory(), pod.Spec.NodeSelector, pod.Annotations); got != want {
					t.Errorf("%s, container %s: got %s, want %s", id, c.Name, got, want)
				}
			}
		}
	}
}
