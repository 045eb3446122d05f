package config

import (
	"slices"
	"strings"
	"testing"
)

func loadEnvironment(environ ...string) (*Config, error) {
	return containerFiles{}.load(environ...)
}

// bitnamiTLS and apacheTLS are the variables of a listener with TLS, for two images.
var (
	bitnamiTLS = []string{"KAFKA_CFG_LISTENERS=CLIENT://:9092", "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=CLIENT:SSL",
		"KAFKA_CFG_INTER_BROKER_LISTENER_NAME=CLIENT"}
	apacheTLS = []string{"KAFKA_LISTENERS=CLIENT://:9092", "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CLIENT:SSL", "KAFKA_INTER_BROKER_LISTENER_NAME=CLIENT"}
)

func TestUnimplementedRestrictionStopsTheStart(t *testing.T) {
	asksForCertificates := append(slices.Clone(apacheTLS), "KAFKA_SSL_CLIENT_AUTH=required")
	for _, tt := range []struct {
		variable, named string
		with            []string
	}{
		{variable: "KAFKA_OPTS=-Dcom.sun.net.ssl.checkRevocation=true", named: "KAFKA_OPTS: com.sun.net.ssl.checkRevocation=true"},
		{variable: "KAFKA_OPTS=-Xmx1g -Dcom.sun.security.enableCRLDP=TRUE", named: "enableCRLDP"},
		{variable: "KAFKA_OPTS=-Docsp.enable=true", named: "barnabas.tls.crl.files"},
		{variable: "KAFKA_OPTS=-Dzookeeper.ssl.ocsp=true", named: "zookeeper.ssl.ocsp"},
		{variable: "JAVA_TOOL_OPTIONS=-Djdk.tls.server.protocols=TLSv1.3", named: "JAVA_TOOL_OPTIONS: jdk.tls.server.protocols"},
		{variable: "EXTRA_ARGS=-Djava.security.properties=/etc/strict.security", named: "java.security.properties"},
		{variable: "KAFKA_JVM_PERFORMANCE_OPTS=-Djava.security.manager", named: "java.security.manager"},
		{variable: "KAFKA_OPTS=-Djavax.net.ssl.trustStore=/ca.jks", named: "javax.net.ssl.trustStore", with: asksForCertificates},
		{variable: "KAFKA_SECURITY_PROVIDERS=com.example.Creator", named: "security.providers"},
		{variable: "KAFKA_SSL_PROVIDER=BCJSSE", named: "ssl.provider"},
		{variable: "KAFKA_LISTENER_NAME_CLIENT_SSL_TRUSTMANAGER_ALGORITHM=Spiffe", named: "ssl.trustmanager.algorithm"},
		{variable: "KAFKA_AUTHORIZER_ZOOKEEPER_URL=other:2181", named: "authorizer.zookeeper.url"},
		{variable: "KAFKA_OPTS=-Djavax.security.sasl.qop=auth-conf", named: "SASL_SSL"},
		{variable: "KAFKA_JAVAX_SECURITY_SASL_QOP=auth-int,auth-conf", named: "SASL_SSL"},
		{variable: "KAFKA_LISTENER_NAME_CLIENT_JAVAX_SECURITY_SASL_QOP=auth-int", named: "SASL_SSL"},
		{variable: "KAFKA_PRINCIPAL_BUILDER_CLASS=com.example.Builder", named: "ssl.principal.mapping.rules"},
		{variable: "KAFKA_ENABLE_FIPS=true", named: "enable.fips"},
		{variable: "KAFKA_SSL_TRUSTSTORE_FILENAME=ca.jks", named: "KAFKA_SSL_TRUSTSTORE_FILENAME", with: asksForCertificates},
		{variable: "KAFKA_TLS_TYPE=JKS", named: "ssl.truststore.location", with: bitnamiTLS},
		{variable: "KAFKA_TLS_CLIENT_AUTH=always", named: "ssl.client.auth=always"},
		{variable: "KAFKA_TLS_CLIENT_AUTH_FILE=/run/secrets/auth", named: "KAFKA_TLS_CLIENT_AUTH_FILE"},
		{variable: "KAFKA_TLS_INTER_BROKER_AUTH=required", named: "KAFKA_TLS_INTER_BROKER_AUTH"},
		{variable: "KAFKA_OPTS_FILE=/run/secrets/opts", named: "KAFKA_OPTS_FILE"},
		{variable: "KAFKA_ZOOKEEPER_PROTOCOL=SASL_SSL", named: "KAFKA_ZOOKEEPER_PROTOCOL", with: []string{"KAFKA_CFG_ZOOKEEPER_CONNECT=zk:2181"}},
		{variable: "ALLOW_PLAINTEXT_LISTENER=no", named: "ALLOW_PLAINTEXT_LISTENER"},
	} {
		if _, err := loadEnvironment(append(slices.Clone(tt.with), tt.variable)...); err == nil || !strings.Contains(err.Error(), tt.named) {
			t.Errorf("%s: %v", tt.variable, err)
		}
	}
	for _, variable := range []string{"KAFKA_OPTS=-Dcom.sun.net.ssl.checkRevocation=false -Djdk.tls.rejectClientInitiatedRenegotiation=true",
		"JAVA_TOOL_OPTIONS=-Djavax.net.ssl.trustStore=/ca.jks -Djava.security.manager=allow", "KAFKA_SSL_TRUSTMANAGER_ALGORITHM=SunX509",
		"KAFKA_OPTS=-Djavax.security.sasl.qop=auth-conf,auth",
		"ALLOW_PLAINTEXT_LISTENER=yes", "KAFKA_ZOOKEEPER_PROTOCOL=PLAINTEXT", "KAFKA_SSL_TRUSTSTORE_FILENAME=ca.jks"} {
		if _, err := loadEnvironment(variable); err != nil {
			t.Errorf("%s: %v", variable, err)
		}
	}
}

func TestBitnamiClientAuthIsMapped(t *testing.T) {
	for _, tt := range []struct {
		image, more []string
		want        string
	}{
		{bitnamiTLS, nil, "required"},
		{apacheTLS, nil, "none"},
		{[]string{"KAFKA_CFG_NODE_ID=1"}, nil, "none"},
		{apacheTLS, []string{"KAFKA_TLS_CLIENT_AUTH=required"}, "required"},
		{bitnamiTLS, []string{"KAFKA_TLS_CLIENT_AUTH=requested"}, "requested"},
		{bitnamiTLS, []string{"KAFKA_TLS_CLIENT_AUTH=none", "KAFKA_TLS_CLIENT_CLIENT_AUTH=required"}, "required"},
		{bitnamiTLS, []string{"KAFKA_TLS_CLIENT_AUTH=required", "KAFKA_CFG_SSL_CLIENT_AUTH=none"}, "none"},
	} {
		trustStore := "KAFKA_SSL_TRUSTSTORE_LOCATION=/ca.jks"
		if strings.HasPrefix(tt.image[0], "KAFKA_CFG_") {
			trustStore = "KAFKA_CFG_SSL_TRUSTSTORE_LOCATION=/ca.jks"
		}
		c, err := loadEnvironment(slices.Concat(tt.image, tt.more, []string{trustStore})...)
		if err != nil {
			t.Fatal(err)
		}
		if got, _ := c.ListenerValue("CLIENT", "", "ssl.client.auth"); got != tt.want {
			t.Errorf("%v %v: ssl.client.auth is %s, not %s", tt.image, tt.more, got, tt.want)
		}
	}
}

func TestJVMPropertiesLimitLoginModules(t *testing.T) {
	const module = "org.apache.kafka.common.security.plain.PlainLoginModule"
	for option, isAllowed := range map[string]bool{
		"allowed.login.modules=a.B," + module: true, "allowed.login.modules=a.B": false,
		"disallowed.login.modules=a.B": true, "disallowed.login.modules=" + module: false,
	} {
		c, err := loadEnvironment("KAFKA_OPTS=-Dorg.apache.kafka."+option, "KAFKA_LISTENER_NAME_CLIENT_PLAIN_SASL_JAAS_CONFIG="+module+" required;")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.JAASOf("CLIENT", "PLAIN", nil); isAllowed != (err == nil) {
			t.Errorf("%s: %v", option, err)
		}
	}
}
