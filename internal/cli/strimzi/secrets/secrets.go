// Package secrets is Strimzi's config provider for the Secrets of Kubernetes. It is apart from package strimzi, so that code
// that only reads a node's settings does not depend on the node.
package secrets

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/cli/kubernetes"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// ProviderClass names the provider in the operator's settings.
const ProviderClass = "io.strimzi.kafka.KubernetesSecretConfigProvider"

const secretTimeout = 10 * time.Second

// Account is the service account of a pod.
type Account struct {
	Dir    string // has its token, its namespace and the authority of the API server
	Server string // the address of the API server
}

// ThisAccount returns the account of this pod.
func ThisAccount() Account {
	return Account{Dir: kubernetes.AccountDir, Server: kubernetes.ServerAddress()}
}

// Providers returns the config provider for Secrets, with the account of this pod. With it, commands can read the operator's file.
func Providers() map[string]config.Provider { return ThisAccount().Providers() }

// Providers returns the config provider for the Secrets that the account may read.
func (a Account) Providers() map[string]config.Provider {
	return map[string]config.Provider{ProviderClass: a.openSecrets}
}

// openSecrets returns a function that resolves NAMESPACE/SECRET:KEY, or SECRET:KEY. It reads each Secret once, so a key and its
// certificate always belong together.
func (a Account) openSecrets() func(path, key string) (string, error) {
	type result struct {
		data map[string][]byte
		err  error
	}
	read := map[string]result{}
	return func(path, key string) (string, error) {
		secret, isRead := read[path]
		if !isRead {
			secret.data, secret.err = a.readSecret(path)
			read[path] = secret
		}
		if secret.err != nil {
			return "", fmt.Errorf("cannot read the Secret %s: %w", path, secret.err)
		}
		value, ok := secret.data[key]
		if !ok {
			return "", fmt.Errorf("the Secret %s has no key %s", path, key)
		}
		return string(value), nil
	}
}

// readSecret reads the account's token each time, because Kubernetes renews it.
func (a Account) readSecret(path string) (map[string][]byte, error) {
	api, err := kubernetes.WithAccount(a.Dir, a.Server)
	if err != nil {
		return nil, err
	}
	namespace, name, hasNamespace := strings.Cut(path, "/")
	if !hasNamespace {
		namespace, name = "", path
	}
	ctx, cancel := context.WithTimeout(context.Background(), secretTimeout)
	defer cancel()
	return api.ReadSecret(ctx, namespace, name)
}
