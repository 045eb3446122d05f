//go:build peers

package main

import (
	"os"
	"slices"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

// The scenario "restore" of TestKubernetesGuide installs these values, but without their PodMonitor.
func TestExampleValuesAreComplete(t *testing.T) {
	values, err := os.ReadFile("example-values.yaml")
	if err != nil {
		t.Fatal(err)
	}
	objects := mustRender(t, string(values))
	env := environment(t, objects["StatefulSet"].(*appsv1.StatefulSet), new(corev1.Secret), 0)
	for _, want := range []string{
		"KAFKA_SECURITY_PROFILE=strict",
		"KAFKA_BARNABAS_ENCRYPTION=true",
		"KAFKA_BARNABAS_REMOTE_STORAGE_URL=s3://kafka/production",
		"KAFKA_BARNABAS_METRICS_LISTENER=HTTPS://:9646",
	} {
		if !slices.Contains(env, want) {
			t.Errorf("%s is not in %v", want, env)
		}
	}
	document, _ := objects["PodMonitor/barnabas"].(string)
	var monitor map[string]any
	if err := yaml.Unmarshal([]byte(document), &monitor); err != nil || monitor == nil {
		t.Fatalf("no PodMonitor: %v", err)
	}
	if err := schemaOf(t, "PodMonitor", "v1").Validate(monitor); err != nil {
		t.Error(err)
	}
}
