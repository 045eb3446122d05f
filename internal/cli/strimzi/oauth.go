package strimzi

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/config"
)

// writeIssuerTrustStores makes the trust store of each listener of the type oauth, which operators before 1.0 expect from the
// start script. The file is PEM despite its name: the node recognizes a store by its content.
func (p Pod) writeIssuerTrustStores(c *config.Config) error {
	for _, l := range c.Broker().Listeners {
		patterns := p.getenv("STRIMZI_" + strings.ReplaceAll(l.Name, "-", "_") + "_OAUTH_TRUSTED_CERTS")
		if patterns == "" {
			continue
		}
		name := "oauth-" + strings.ToLower(l.Name)
		certificates, err := readMatchingFiles(filepath.Join(p.Home, "certificates", name+"-certs"), strings.Split(patterns, ";"))
		if err != nil {
			return fmt.Errorf("tlsTrustedCertificates of listener %s: %w", l.Name, err)
		}
		if err := os.MkdirAll(p.StoreDir, 0o700); err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(p.StoreDir, name+".truststore.p12"), certificates, 0o600); err != nil {
			return err
		}
	}
	return nil
}

func readMatchingFiles(dir string, patterns []string) (joined []byte, _ error) {
	for _, pattern := range patterns {
		paths, _ := filepath.Glob(filepath.Join(dir, pattern))
		if len(paths) == 0 {
			return nil, fmt.Errorf("no file matches %s", pattern)
		}
		for _, path := range paths {
			content, err := os.ReadFile(path)
			if err != nil {
				return nil, err
			}
			joined = append(append(joined, content...), '\n')
		}
	}
	return joined, nil
}
