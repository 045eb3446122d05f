package config

import "slices"

// AuthorizerKey is the setting that turns ACLs on.
const AuthorizerKey = "authorizer.class.name"

// secureValue is a key together with the value that makes it secure.
type secureValue struct {
	key, value string
	// isForNewClusters is true if every secure cluster needs the value. The other keys are secure by default, or depend on
	// the kind of listener.
	isForNewClusters bool
}

// secureValues and [Config.Weaknesses] are the one definition of what is secure. The strict profile rejects each weakness, and
// doctor and the security report list them with [Weakness.Fix]. `cluster plan` and the Helm chart write [SecureSettings].
var secureValues = []secureValue{
	{"security.profile", strictProfile, true},
	{AuthorizerKey, "org.apache.kafka.metadata.authorizer.StandardAuthorizer", true},
	{"sasl.enabled.mechanisms", "SCRAM-SHA-512", true},
	{"allow.everyone.if.no.acl.found", "false", false},
	{"barnabas.acl.dry.run", "false", false},
	{SecretModeKey, SecretRequired, false},
	{"ssl.client.auth", "required", false},
	{"ssl.enabled.protocols", "TLSv1.2,TLSv1.3", false},
}

// SecureSettings returns the settings that each new secure cluster has, whatever its listeners and files are. They include
// the strict profile, so a node does not start if its other settings have a weakness.
func SecureSettings() (settings []Property) {
	for _, s := range secureValues {
		if s.isForNewClusters {
			settings = append(settings, Property{Name: s.key, Value: s.value})
		}
	}
	return settings
}

// Fix says in whole sentences how to remove the weakness.
func (w Weakness) Fix() string {
	if w.Advice != "" {
		return w.Advice
	}
	step := "Change " + w.Key
	if i := slices.IndexFunc(secureValues, func(s secureValue) bool { return s.key == w.Key }); i >= 0 {
		step = "Set " + w.Key + "=" + secureValues[i].value
	}
	return step + " in the broker's configuration, and restart it."
}

// ChartTemplatePath is where the Helm chart has [ChartTemplate], from the root of the repository.
const ChartTemplatePath = "deploy/helm/barnabas/templates/_secure_settings.tpl"

// ChartTemplate returns [SecureSettings] as a template for the Helm chart.
func ChartTemplate() []byte {
	text := "{{/* Written by make generate from internal/config/secure_settings.go. Do not edit. */}}\n" +
		`{{- define "barnabas.secureSettings" -}}` + "\n"
	for _, s := range SecureSettings() {
		text += s.Name + ": " + s.Value + "\n"
	}
	return []byte(text + "{{- end -}}\n")
}
