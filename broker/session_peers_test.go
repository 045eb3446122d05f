//go:build peers

package broker_test

import (
	"os/exec"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

func TestKcatUsesOnePortWithAndWithoutTLS(t *testing.T) {
	tools.Need(t, "kcat")
	f := fixture.NewTLSFiles(t)
	sasl := brokertest.Start(t, append(append(fixture.SASLOptions("SASL_SSL"), f.Options()...), "barnabas.tls.optional.enable=true")...)
	for protocol, more := range map[string][]string{"SASL_SSL": {"-X", "ssl.ca.location=" + f.CAFile}, "SASL_PLAINTEXT": nil} {
		args := append([]string{"-L", "-b", sasl.Address(), "-m", "15", "-X", "security.protocol=" + protocol, "-X", "sasl.mechanisms=PLAIN",
			"-X", "sasl.username=alice", "-X", "sasl.password=secret"}, more...)
		if out, err := exec.Command("kcat", args...).CombinedOutput(); err != nil {
			t.Errorf("kcat, %s: %v\n%s", protocol, err, out)
		}
	}
}
