package kubernetes

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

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
		switch err := api.createSecret(ctx, "", s.Name, labels, data); {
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

func (a *API) createSecret(ctx context.Context, query, name string, labels map[string]string, data map[string][]byte) error {
	return a.create(ctx, "/api/v1/namespaces/"+a.namespace+"/secrets"+query, map[string]any{
		"apiVersion": "v1",
		"kind":       "Secret",
		"metadata":   map[string]any{"name": name, "labels": labels},
		"data":       data,
	})
}

// CheckPasswords rejects an installation with security.enabled that lacks a password of the chart's users, if its volumes hold a
// cluster that has these users. That cluster would reject a new password. name is that of the StatefulSet. isBesidePods is true
// under kubectl apply, which creates the StatefulSet and its claims without waiting for this check.
func CheckPasswords(ctx context.Context, api *API, name string, isBesidePods bool, labels map[string]string) error {
	exists := map[string]bool{}
	var missing []string
	for _, suffix := range []string{"-admin", "-node", "-job", "-cluster", "-audit"} {
		err := api.createSecret(ctx, "?dryRun=All", name+suffix, labels, nil) // this needs no permission to read Secrets
		if err != nil && !errors.Is(err, errExists) {
			return err
		}
		exists[suffix] = err != nil
	}
	for _, suffix := range []string{"-admin", "-node", "-job"} {
		if !exists[suffix] {
			missing = append(missing, name+suffix)
		}
	}
	// The key of the audit log is generated after the passwords, and brokers with security.enabled do not start without it.
	wasNeverSecure := exists["-cluster"] && !exists["-audit"]
	if len(missing) == 0 || wasNeverSecure {
		return nil
	}
	claim, err := findUsedClaim(ctx, api, name, isBesidePods)
	if err != nil || claim == "" {
		return err
	}
	return fmt.Errorf("%w: the volume claim %s exists, and its cluster would reject new passwords in the missing Secrets %s. Create them from your copy, "+
		`or see "The Secrets are lost" in docs/guides/kubernetes.md. If the volumes have never run with security.enabled, create each with a password of your choice`,
		ErrRejected, claim, strings.Join(missing, ", "))
}

// findUsedClaim returns a claim of one of the first pods on which a broker with security.enabled may have run, or "".
func findUsedClaim(ctx context.Context, api *API, name string, isBesidePods bool) (string, error) {
	var set statefulSet
	err := api.get(ctx, "/apis/apps/v1/namespaces/"+api.namespace+"/statefulsets/"+name, &set)
	hasSet := err == nil
	if !hasSet && !errors.Is(err, errNotFound) {
		return "", err
	}
	if hasSet && !set.variables().isSecure() {
		return "", nil
	}
	for id := range voterCount {
		var claim, pod struct {
			Metadata struct{ CreationTimestamp time.Time }
			Status   struct{ Phase string }
		}
		podName := fmt.Sprintf("%s-%d", name, id)
		if err := api.get(ctx, "/api/v1/namespaces/"+api.namespace+"/persistentvolumeclaims/data-"+podName, &claim); errors.Is(err, errNotFound) {
			continue
		} else if err != nil {
			return "", err
		}
		if err := api.get(ctx, "/api/v1/namespaces/"+api.namespace+"/pods/"+podName, &pod); err != nil && !errors.Is(err, errNotFound) {
			return "", err
		}
		cameWithSet := hasSet && !claim.Metadata.CreationTimestamp.Before(set.Metadata.CreationTimestamp)
		// The first pod of a new claim waits for the Secrets. Both were created together.
		hasWaitedSince := pod.Status.Phase != "Running" && pod.Metadata.CreationTimestamp.Sub(claim.Metadata.CreationTimestamp) < time.Minute
		if isNew := isBesidePods && cameWithSet && hasWaitedSince; !isNew {
			return "data-" + podName, nil
		}
	}
	return "", nil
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
