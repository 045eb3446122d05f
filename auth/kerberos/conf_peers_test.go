//go:build peers

package kerberos

import (
	"encoding/json"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/jcmturner/gokrb5/v8/keytab"

	"github.com/barnabas-broker/barnabas/internal/testkit/kerberostest"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

func TestConfIsReadAsByMITKerberos(t *testing.T) {
	tools.Need(t, "python3", "kinit")
	paths := confVariants(t)
	paths["the stock file of this system"] = "/usr/share/kerberos-configs/krb5.conf.template"
	for name, path := range paths {
		out, err := exec.Command("python3", slices.AppendSeq([]string{"testdata/mit_profile.py", path}, maps.Keys(testDurations))...).CombinedOutput()
		var mit struct {
			Relations profile
			Seconds   map[string]time.Duration
		}
		if err != nil || json.Unmarshal(out, &mit) != nil {
			t.Fatalf("%s: %v: %s", name, err, out)
		}
		if got := mustLoadConf(t, path).relations; !maps.EqualFunc(got, mit.Relations, slices.Equal) {
			t.Errorf("%s:\nours %q\nMIT  %q", name, got, mit.Relations)
		}
		if !maps.Equal(mit.Seconds, testDurations) {
			t.Fatalf("MIT's durations: %v", mit.Seconds)
		}
	}
}

// Red Hat's policy prefers an encryption type that the KDC has, and that a keytab may lack.
func TestLoginWithRedHatConfAndEachEncryptionType(t *testing.T) {
	kdc := kerberostest.StartKDC(t)
	kdc.Restart("supported_enctypes = aes256-cts:normal aes128-cts:normal aes256-sha2:normal aes128-sha2:normal")
	const service = "kafka/localhost@" + kerberostest.Realm
	data := kdc.AddService(service, "+requires_preauth")
	dir := writeConf(t, redHatFiles("include "+kdc.Conf()+"\n"))
	o := ClientOptions{Krb5Conf: filepath.Join(dir, "krb5.conf"), ServiceName: "kafka", Keytab: filepath.Join(dir, "keytab"), Principal: "kafka/localhost"}
	table := new(keytab.Keytab)
	if err := table.Unmarshal(data); err != nil {
		t.Fatal(err)
	}
	m := testMechanism(t, table, func(o *Options) { o.Principal, o.Now = service, nil })
	if err := m.SelfTest(o.Krb5Conf, data); err != nil {
		t.Error(err)
	}
	for entries := range slices.Chunk(table.Entries, 1) {
		table.Entries = entries
		one, _ := table.Marshal()
		if err := os.WriteFile(o.Keytab, one, 0o600); err != nil {
			t.Fatal(err)
		}
		c, err := NewClient(o)
		if err != nil {
			t.Fatal(err)
		}
		if _, _, err := c.Authenticate(t.Context(), "LocalHost."); err != nil {
			t.Errorf("type %d: %v", entries[0].Key.KeyType, err)
		}
	}
}
