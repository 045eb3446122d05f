//go:build peers

package main

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"sigs.k8s.io/yaml"
)

// definitions has, for each kind that Kubernetes itself lacks, the Go module and the file with its CustomResourceDefinition.
var definitions = map[string]struct{ module, file string }{
	"TLSRoute":    {"sigs.k8s.io/gateway-api@v1.5.1", "config/crd/experimental/gateway.networking.k8s.io_tlsroutes.yaml"},
	"Certificate": {"github.com/cert-manager/cert-manager@v1.21.3", "deploy/crds/cert-manager.io_certificates.yaml"},
	"PodMonitor":  {"github.com/prometheus-operator/prometheus-operator@v0.85.0", "example/prometheus-operator-crd/monitoring.coreos.com_podmonitors.yaml"},
}

// schemaOf returns the schema that the makers of a kind publish for one version.
func schemaOf(t *testing.T, kind, version string) *jsonschema.Schema {
	t.Helper()
	download := exec.Command("go", "mod", "download", "-json", definitions[kind].module)
	download.Dir = t.TempDir() // outside of our module
	out, err := download.Output()
	var module struct{ Dir string }
	if err != nil || json.Unmarshal(out, &module) != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	content, err := os.ReadFile(filepath.Join(module.Dir, definitions[kind].file))
	if err != nil {
		t.Fatal(err)
	}
	var definition struct {
		Spec struct {
			Versions []struct {
				Name   string
				Schema struct{ OpenAPIV3Schema map[string]any }
			}
		}
	}
	if err := yaml.Unmarshal(content, &definition); err != nil {
		t.Fatal(err)
	}
	compiler := jsonschema.NewCompiler()
	for _, v := range definition.Spec.Versions {
		rejectUnknownFields(v.Schema.OpenAPIV3Schema)
		if err := compiler.AddResource("crd:"+v.Name, v.Schema.OpenAPIV3Schema); err != nil {
			t.Fatal(err)
		}
	}
	schema, err := compiler.Compile("crd:" + version)
	if err != nil {
		t.Fatal(err)
	}
	return schema
}

// rejectUnknownFields makes a schema as strict as kubectl is.
func rejectUnknownFields(schema map[string]any) {
	if items, ok := schema["items"].(map[string]any); ok {
		rejectUnknownFields(items)
	}
	if properties, ok := schema["properties"].(map[string]any); ok {
		schema["additionalProperties"] = false
		for _, p := range properties {
			rejectUnknownFields(p.(map[string]any))
		}
	}
}

func TestCustomResourcesMeetTheirSchemas(t *testing.T) {
	for _, c := range []struct{ object, values string }{
		{"TLSRoute/barnabas-external-0", "external: {type: TLSRoute, domain: k.example, parentRefs: [{name: g, sectionName: tls}]}"},
		{"TLSRoute/barnabas-external", "external: {type: TLSRoute, domain: k.example, parentRefs: [{name: g}], tlsRouteVersion: v1alpha2}"},
		{"Certificate/barnabas",
			"tls: {issuerRef: {name: company, kind: ClusterIssuer}, extraHosts: [console.example]}\nexternal: {type: NodePort, domain: k.example}"},
		{"PodMonitor/barnabas", "metrics: {port: 9646}\npodMonitor: {enabled: true, loginSecretName: '123'}\nnetworkPolicy: {enabled: false}"},
	} {
		document, _ := mustRender(t, secure+c.values)[c.object].(string)
		var object map[string]any
		if err := yaml.Unmarshal([]byte(document), &object); err != nil || object == nil {
			t.Fatalf("%s: %v\n%s", c.object, err, document)
		}
		_, version, _ := strings.Cut(object["apiVersion"].(string), "/")
		schema := schemaOf(t, object["kind"].(string), version)
		if err := schema.Validate(object); err != nil {
			t.Errorf("%s: %v", c.object, err)
		}
		object["spec"].(map[string]any)["typo"] = true
		if schema.Validate(object) == nil {
			t.Errorf("%s: the schema takes an unknown field", c.object)
		}
	}
}
