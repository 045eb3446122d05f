package apply

import (
	"strings"
	"testing"
)

// The shapes that KafkaTopic and KafkaUser have in public repositories: examples, courses, charts and operators' own files.
func TestStrimziFilesAreReadOrRejectedWithAReason(t *testing.T) {
	object := func(version, kind, metadata, spec string) string {
		return "apiVersion: " + version + "\nkind: " + kind + "\nmetadata: " + metadata + "\nspec: " + spec + "\n"
	}
	const v1beta2, named = "kafka.strimzi.io/v1beta2", "{name: a, namespace: kafka, labels: {strimzi.io/cluster: main}}"
	topic := func(spec string) string { return object(v1beta2, "KafkaTopic", named, spec) }
	user := func(spec string) string { return object(v1beta2, "KafkaUser", named, spec) }
	rule := func(text string) string { return user("{authorization: {type: simple, acls: [" + text + "]}}") }
	for _, tt := range []struct{ shape, text, want, rejection string }{
		{shape: "partitions, replicas and settings", text: topic("{partitions: 3, replicas: 2, config: {retention.ms: 7200000, retention.bytes: -1}}"),
			want: "topic a 3 2 retention.bytes=-1 retention.ms=7200000"},
		{shape: "v1", text: object("kafka.strimzi.io/v1", "KafkaTopic", named, "{partitions: 1}"), want: "topic a 1 0"},
		{shape: "v1alpha1", text: object("kafka.strimzi.io/v1alpha1", "KafkaTopic", named, "{replicas: 1}"), want: "topic a 0 1"},
		{shape: "another name in Kafka", text: topic("{topicName: A_b}"), want: "topic A_b 0 0"},
		{shape: "no spec", text: topic(""), want: "topic a 0 0"},
		{shape: "config without a value", text: topic("{partitions: 1, config: }"), want: "topic a 1 0"},
		{shape: "ratios, quoted numbers, and a number as Helm writes it",
			text: topic("{config: {min.cleanable.dirty.ratio: 0.05, segment.ms: '100', retention.ms: 6.048e+08}}"),
			want: "topic a 0 0 min.cleanable.dirty.ratio=0.05 retention.ms=604800000 segment.ms=100"},
		{shape: "a list from kubectl, with status",
			text: "apiVersion: v1\nkind: List\nitems:\n- {apiVersion: " + v1beta2 + ", kind: KafkaTopic, metadata: {name: b, uid: x}, status: {topicName: b}}",
			want: "topic b 0 0"},
		{shape: "beside a Deployment and a Secret", text: "---\n" + topic("{}") + "---\n" +
			object("apps/v1", "Deployment", "{name: d}", "{}") + "---\n" + object("v1", "Secret", "{name: s}", "{p: s3cret}") + "---\n",
			want: "topic a 0 0; Deployment d is skipped: only KafkaTopic and KafkaUser are read; Secret s is skipped: only KafkaTopic and KafkaUser are read"},
		{shape: "beside the cluster", text: object(v1beta2, "Kafka", "{name: main}", "{kafka: {}}"),
			want: "Kafka main is skipped: only KafkaTopic and KafkaUser are read"},
		{shape: "a generated password", text: user("{authentication: {type: scram-sha-512}}"), want: "a (SCRAM-SHA-512) secrets/a/password"},
		{shape: "a password in a Secret",
			text: user("{authentication: {type: scram-sha-512, password: {valueFrom: {secretKeyRef: {name: s, key: k}}}}, template: {secret: {}}}"),
			want: "a (SCRAM-SHA-512) secrets/s/k"},
		{shape: "a certificate and quotas", text: user("{authentication: {type: tls}, quotas: {producerByteRate: 1024, requestPercentage: 55}}"),
			want: "producer_byte_rate of user CN=a 1024; request_percentage of user CN=a 55; " +
				"no certificate is issued for KafkaUser a; it needs one with the subject CN=a"},
		{shape: "a certificate from elsewhere",
			text: user("{authentication: {type: tls-external}, authorization: {type: simple, acls: [{resource: {type: group, name: g}, operation: Read}]}}"),
			want: "Allow User:CN=a Read on literal group g"},
		{shape: "operations and a prefix", text: rule("{resource: {type: topic, name: t, patternType: prefix}, operations: [Read, Describe], host: '*'}"),
			want: "Allow User:a Read on prefixed topic t; Allow User:a Describe on prefixed topic t"},
		{shape: "all names", text: rule("{resource: {type: transactionalId, name: '*', patternType: literal}, operations: [All]}"),
			want: "Allow User:a All on literal transactionalid *"},
		{shape: "a star that is no prefix", text: rule("{resource: {type: topic, name: 't*'}, operation: Read}"), want: "Allow User:a Read on literal topic t*"},
		{shape: "the cluster with a name", text: rule("{resource: {type: cluster, name: '*', patternType: literal}, operations: [Describe]}"),
			want: "Allow User:a Describe on literal cluster"},
		{shape: "a denial for a host", text: rule("{type: deny, host: 10.0.0.1, resource: {type: topic, name: t}, operation: Write}"),
			want: "Deny User:a Write on literal topic t from 10.0.0.1"},
		{shape: "the same rule twice", text: rule("{resource: {type: topic, name: t}, operation: Read}, {resource: {type: topic, name: t}, operations: [Read]}"),
			want: "Allow User:a Read on literal topic t"},

		{shape: "fields of a pod in a topic", text: topic("{tolerations: []}"), rejection: "stdin:4: spec has no field tolerations"},
		{shape: "the type of a rule in spec", text: user("{type: allow}"), rejection: "spec has no field type"},
		{shape: "a chart's template", text: topic("\n  partitions: {{ .Values.partitions }}"), rejection: "stdin:5: partitions must be a number"},
		{shape: "a template as the name", text: object(v1beta2, "KafkaTopic", "\n  name: {{ .Values.name }}", "{}"), rejection: "needs metadata.name"},
		{shape: "a variable as the name", text: topic("{topicName: '${topic}'}"), rejection: "the name of the topic is invalid"},
		{shape: "another vendor's group", text: object("eventstreams.ibm.com/v1beta2", "KafkaUser", named, "{}"), rejection: "the apiVersion of a KafkaUser must be"},
		{shape: "a mistyped kind", text: object(v1beta2, "KafkaTopics", named, "{}"), rejection: "Strimzi has no kind KafkaTopics"},
		{shape: "a topic of the brokers", text: topic("{topicName: __consumer_offsets}"), rejection: "belongs to the brokers"},
		{shape: "not managed", text: object(v1beta2, "KafkaTopic", "{name: a, annotations: {strimzi.io/managed: 'false'}}", "{}"), rejection: "not to manage"},
		{shape: "two clusters", text: topic("{}") + "---\n" + object(v1beta2, "KafkaUser", "{name: b, labels: {strimzi.io/cluster: test}}", "{}"),
			rejection: "apply them separately"},
		{shape: "a password in the file", text: user("{authentication: {type: scram-sha-512, password: s3cret}}"), rejection: "password must be a mapping"},
		{shape: "a Secret outside its directory",
			text: user("{authentication: {type: scram-sha-512, password: {valueFrom: {secretKeyRef: {name: .., key: k}}}}}"), rejection: "Secret is invalid"},
		{shape: "Kafka's word for a prefix", text: rule("{resource: {type: topic, name: t, patternType: prefixed}, operation: Read}"),
			rejection: "must be one of literal, prefix"},
		{shape: "a denial with a star", text: rule("{type: deny, resource: {type: group, name: 'g*'}, operation: Read}"), rejection: "use patternType: prefix"},
		{shape: "a denial for a host name", text: rule("{type: deny, host: app, resource: {type: topic, name: t}, operation: Read}"), rejection: "IP addresses"},
		{shape: "a denial of no operation", text: rule("{type: deny, resource: {type: cluster}, operation: Read}"), rejection: "denies nothing"},
		{shape: "a topic without a name", text: rule("{resource: {type: topic}, operation: Read}"), rejection: "empty resource name"},
	} {
		d, err := readText(tt.text)
		switch {
		case err != nil && (tt.rejection == "" || !strings.Contains(err.Error(), tt.rejection) || strings.Contains(err.Error(), "s3cret")):
			t.Errorf("%s: %v", tt.shape, err)
		case err == nil && (tt.rejection != "" || summary(d) != tt.want):
			t.Errorf("%s: read as %s", tt.shape, summary(d))
		}
	}
}
