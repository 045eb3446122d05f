package imageenv

import (
	"cmp"
	"path"
	"slices"
	"strings"
)

const clientAuthKey = "ssl.client.auth"

func (t *translation) hasTLS() bool {
	return slices.ContainsFunc(t.in.Listeners, func(l Listener) bool { return l.TLS })
}

// mapSecretsDir takes stores and their passwords from files in /etc/kafka/secrets, as the images of Apache and Confluent do.
func (t *translation) mapSecretsDir() {
	if !t.hasTLS() || t.FileOnly || t.in.IsBitnami {
		return
	}
	// Under these conditions the scripts replace the keys. Otherwise they ignore the variables, so a key that is set stays.
	replacesKeyStore := strings.Contains(t.values["KAFKA_ADVERTISED_LISTENERS"], "SSL://")
	replacesTrustStore := replacesKeyStore && strings.Contains(t.values["KAFKA_SSL_CLIENT_AUTH"], "requ") // required or requested
	for _, m := range []struct {
		variable, key string
		replaces      bool
	}{
		{"KAFKA_SSL_KEYSTORE_FILENAME", "ssl.keystore.location", replacesKeyStore},
		{"KAFKA_SSL_KEYSTORE_CREDENTIALS", "ssl.keystore.password", replacesKeyStore},
		{"KAFKA_SSL_KEY_CREDENTIALS", "ssl.key.password", replacesKeyStore},
		{"KAFKA_SSL_TRUSTSTORE_FILENAME", "ssl.truststore.location", replacesTrustStore},
		{"KAFKA_SSL_TRUSTSTORE_CREDENTIALS", "ssl.truststore.password", replacesTrustStore},
	} {
		file := path.Join(secretsDir, t.values[m.variable])
		if t.values[m.variable] == "" || (!m.replaces && (t.setting(m.key) != "" || !t.exists(file))) {
			continue
		}
		t.use(m.variable)
		if strings.HasSuffix(m.key, ".location") {
			t.out.Settings[m.key] = file
		} else {
			t.out.Settings[m.key] = t.read(m.variable, file)
		}
	}
}

// mapBitnamiTLS sets what Bitnami's image sets if a listener has TLS. A key that is set itself takes precedence.
func (t *translation) mapBitnamiTLS() {
	for _, name := range t.names() {
		// The other images ignore the variable, so it must not lift a requirement that was written for one of them.
		mayLift := t.bitnami && t.in.IsBitnami
		if listener, ok := clientAuthListener(name); ok && (mayLift || t.values[name] == "required") {
			t.setDefault(listenerKey(listener, clientAuthKey), t.use(name))
		}
	}
	t.setDefault(clientAuthKey, t.use("KAFKA_TLS_CLIENT_AUTH"))
	if !t.hasTLS() || t.ServerProperties != "" {
		return
	}
	givenFormat := t.use("KAFKA_TLS_TYPE")
	format := cmp.Or(givenFormat, "JKS")
	if format != "JKS" && format != "PEM" {
		t.reject("KAFKA_TLS_TYPE", "must be JKS or PEM")
		return
	}
	keyStore := t.findBitnami("certs/kafka.keystore." + strings.ToLower(format))
	if !t.bitnami && keyStore == "" {
		return
	}
	t.setDefault(clientAuthKey, "required")
	t.setDefault("ssl.keystore.type", format)
	t.setDefault("ssl.truststore.type", format)
	switch {
	case keyStore == "" || t.setting("ssl.keystore.location") != "" || t.setting("ssl.keystore.key") != "":
	case format == "PEM":
		mountedKey := t.findBitnami("certs/kafka.keystore.key")
		key := cmp.Or(mountedKey, path.Join(path.Dir(keyStore), "kafka.keystore.key"))
		t.setDefault("ssl.keystore.key", t.read(key, key))
		t.setDefault("ssl.keystore.certificate.chain", t.read(keyStore, keyStore))
	default:
		t.setDefault("ssl.keystore.location", keyStore)
	}
	if t.setting("ssl.truststore.location") == "" && t.setting("ssl.truststore.certificates") == "" {
		given := t.use("KAFKA_TLS_TRUSTSTORE_FILE")
		mounted := t.findBitnami("certs/kafka.truststore." + strings.ToLower(format))
		t.setDefault("ssl.truststore.location", cmp.Or(given, mounted))
	}
	password := t.use("KAFKA_CERTIFICATE_PASSWORD")
	t.setDefault("ssl.key.password", password)
	for _, store := range []string{"ssl.keystore", "ssl.truststore"} {
		if t.setting(store+".location") != "" && t.setting(store+".type") != "PEM" {
			t.setDefault(store+".password", password)
		}
	}
}
