//go:build peers

package main

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
)

// generatedSecret stands for all Secrets that the chart's job generates.
func generatedSecret() *corev1.Secret {
	return &corev1.Secret{Data: map[string][]byte{"secret": []byte(rand.Text() + rand.Text()), "password": []byte(rand.Text())}}
}

// environment is what Kubernetes gives the container of a pod: values, references to the pod's fields and
// secrets, and earlier variables in later ones.
func environment(t *testing.T, set *appsv1.StatefulSet, secret *corev1.Secret, pod int) []string {
	t.Helper()
	name := fmt.Sprintf("%s-%d", set.Name, pod)
	var env []string
	known := strings.NewReplacer("$(POD_NAME)", name, "$(POD_NAMESPACE)", "default", "$(NODE_NAME)", "node-of-"+name)
	for _, v := range set.Spec.Template.Spec.Containers[0].Env {
		value := known.Replace(v.Value)
		switch from := v.ValueFrom; {
		case from == nil:
		case from.SecretKeyRef != nil:
			value = string(secret.Data[from.SecretKeyRef.Key])
		case from.FieldRef.FieldPath == "metadata.name":
			value = name
		case from.FieldRef.FieldPath == "metadata.namespace":
			value = "default"
		case from.FieldRef.FieldPath == "spec.nodeName":
			value = "node-of-" + name
		case strings.Contains(from.FieldRef.FieldPath, "pod-index"):
			value = fmt.Sprint(pod)
		default:
			t.Fatalf("unexpected field %s", from.FieldRef.FieldPath)
		}
		env = append(env, v.Name+"="+value)
	}
	return env
}
