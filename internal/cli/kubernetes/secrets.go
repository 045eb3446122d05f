package kubernetes

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/base/keys"
)

// Keys of the Secret of a certificate authority.
const (
	authorityCertificate = "ca.crt"
	authorityKey         = "ca.key"
)

// Secret describes a Secret whose content is generated.
type Secret struct {
	Name string
	// Key gets 52 random letters and digits. If it is empty, the Secret is a certificate authority with ca.crt and ca.key.
	Key string
	// IsKeyFile gives Key the content of a key file instead.
	IsKeyFile bool
}

// CreateSecrets creates the Secrets that do not exist, with the given labels, and prints a line for each. It never reads or
// changes a Secret, so the permission to create is all that it needs, and it can be run again after a failure.
func CreateSecrets(ctx context.Context, api *API, secrets []Secret, labels map[string]string, out io.Writer) error {
	for _, s := range secrets {
		data, err := s.generate()
		if err != nil {
			return err
		}
		switch err := api.create(ctx, "/api/v1/namespaces/"+api.namespace+"/secrets", map[string]any{
			"apiVersion": "v1",
			"kind":       "Secret",
			"metadata":   map[string]any{"name": s.Name, "labels": labels},
			"data":       data,
		}); {
		case errors.Is(err, errExists):
			fmt.Fprintln(out, "kept", s.Name)
		case err != nil:
			return fmt.Errorf("create the Secret %s: %w", s.Name, err)
		default:
			fmt.Fprintln(out, "created", s.Name)
		}
	}
	return nil
}

func (s Secret) generate() (map[string][]byte, error) {
	if s.IsKeyFile {
		return map[string][]byte{s.Key: []byte(base64.StdEncoding.EncodeToString(keys.New().Bytes()) + "\n")}, nil
	}
	if s.Key != "" {
		return map[string][]byte{s.Key: []byte(rand.Text() + rand.Text())}, nil
	}
	ca, err := tlsconf.NewDevCA(s.Name, nil)
	if err != nil {
		return nil, err
	}
	pair, err := ca.Pair()
	return map[string][]byte{authorityCertificate: ca.Certificate(), authorityKey: pair.Key}, err
}
