package config

import (
	"strings"
	"testing"
)

func TestSecretProtectsOnlyWhenItIsRequired(t *testing.T) {
	load := func(mode string, more ...string) (*Config, error) {
		return Load(Options{SecureListeners: true, Overrides: append([]string{"node.id=1", "process.roles=broker,controller",
			"listeners=PLAINTEXT://:9092,CONTROLLER://:9093", "controller.listener.names=CONTROLLER", "controller.quorum.voters=1@a:9093,2@b:9093",
			"barnabas.cluster.secret=" + strings.Repeat("s", 32), SecretModeKey + "=" + mode}, more...)})
	}
	for mode, isRequired := range map[string]bool{"accept": false, "prove": false, "require": true} {
		c, err := load(mode)
		if err != nil {
			t.Fatal(err)
		}
		if isOpen := c.OpenControllerListener() != ""; isOpen == isRequired || c.Broker().Authorization.BrokersProveSecret != isRequired {
			t.Errorf("%s: the controller listener is open: %t; %+v", mode, isOpen, c.Broker().Authorization)
		}
		for _, setting := range []string{"security.profile=strict", "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SSL"} {
			_, err := load(mode, setting)
			if isRejected := err != nil && strings.Contains(err.Error(), SecretModeKey); isRejected == isRequired {
				t.Errorf("%s with %s: %v", mode, setting, err)
			}
		}
	}
}
