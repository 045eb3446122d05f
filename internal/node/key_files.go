package node

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// keyFileWeaknesses returns the weaknesses that [config.Config.Weaknesses] cannot see, because they are in files.
// operatorKeys are the node's keys for encryption. A file that cannot be read is no weakness: the start rejects it.
func keyFileWeaknesses(c *config.Config, operatorKeys keys.Ring) (found []config.Weakness) {
	const auditKey = "barnabas.audit.key.file"
	b := c.Broker()
	type keyFile struct{ key, path string }
	files := []keyFile{
		{"barnabas.encryption.key.file", b.Encryption.KeyFile},
		{auditKey, b.Audit.KeyFile},
		{"barnabas.remote.storage.credentials.file", b.RemoteCredentialsFile},
	}
	for _, l := range c.AllListeners() {
		path, _ := c.ListenerValue(l.Name, "PLAIN", config.LDAPPasswordFileKey)
		files = append(files, keyFile{config.LDAPPasswordFileKey, path})
	}
	for _, file := range slices.Compact(files) {
		if file.path != "" && isOpenToOthers(file.path) {
			found = append(found, config.Weakness{Key: file.key, Text: "every user of the machine can read or change the key in " + file.path,
				Advice: "Run chmod o= on the file. In Kubernetes, give its volume a defaultMode of 0440."})
		}
	}
	if b.Audit.KeyFile == "" || isStream(b.Audit.KeyFile) {
		return found
	}
	auditKeys, _ := keys.ReadFile(b.Audit.KeyFile)
	if slices.ContainsFunc(auditKeys.IDs(), func(id string) bool { return slices.Contains(operatorKeys.IDs(), id) }) {
		found = append(found, config.Weakness{Key: auditKey, Text: "the key of the audit log, which auditors get, is also a key for encryption",
			Advice: "Write another key for the audit log with barnabas key create. If the old one has been given out, run barnabas key rotate."})
	}
	return found
}

// KeyFileWeaknesses returns the weaknesses of the key files that the start has read.
func (d *Decisions) KeyFileWeaknesses(c *config.Config) []config.Weakness {
	return keyFileWeaknesses(c, d.operatorKeys.Known())
}

// isOpenToOthers reports whether the mode of a file lets all users read or write it. Its group may, because Kubernetes gives a
// pod its secrets that way. Windows has no such modes.
func isOpenToOthers(path string) bool {
	info, err := os.Stat(path)
	return err == nil && runtime.GOOS != "windows" && info.Mode().IsRegular() && info.Mode().Perm()&0o006 != 0
}

// checkKeyFiles returns why security.profile=strict forbids the node's key files, or nil.
func checkKeyFiles(c *config.Config, operatorKeys keys.Ring) (err error) {
	if !c.IsStrict() {
		return nil
	}
	for _, w := range keyFileWeaknesses(c, operatorKeys) {
		err = errors.Join(err, fmt.Errorf("%s: security.profile=strict: %s. %s", w.Key, w.Text, w.Advice))
	}
	return err
}
