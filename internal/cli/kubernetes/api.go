package kubernetes

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"
)

const (
	// AccountDir has the token of a pod's service account, its namespace, and the authority of the API server.
	AccountDir = "/var/run/secrets/kubernetes.io/serviceaccount"
	// maxObjectSize is above the 1.5 MiB that Kubernetes stores for one object.
	maxObjectSize = 4 << 20
)

var (
	errExists   = errors.New("the object exists")
	errNotFound = errors.New("the object does not exist")
)

// API is a client of Kubernetes' API server, for one namespace. It is safe for concurrent use.
type API struct {
	url       string
	namespace string
	tokenFile string
	client    *http.Client
}

// InCluster returns the API as the service account of this pod sees it.
func InCluster() (*API, error) { return WithAccount(AccountDir, ServerAddress()) }

// ServerAddress returns the address of the API server inside a pod.
func ServerAddress() string {
	return net.JoinHostPort(os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT"))
}

// WithAccount returns the API at an address, for the service account whose files are in a directory.
func WithAccount(accountDir, address string) (*API, error) {
	files := map[string]string{}
	for _, name := range []string{"token", "namespace", "ca.crt"} {
		content, err := os.ReadFile(filepath.Join(accountDir, name))
		if err != nil {
			return nil, fmt.Errorf("this command needs the service account of a pod: %w", err)
		}
		files[name] = strings.TrimSpace(string(content))
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(files["ca.crt"])) // with an empty pool, each request fails
	return &API{
		url:       "https://" + address,
		namespace: files["namespace"],
		tokenFile: filepath.Join(accountDir, "token"),
		client:    &http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}},
	}, nil
}

// ReadSecret returns the data of a Secret. An empty namespace is the pod's own. It leaves no connection open.
func (a *API) ReadSecret(ctx context.Context, namespace, name string) (map[string][]byte, error) {
	defer a.client.CloseIdleConnections()
	var secret struct{ Data map[string][]byte }
	err := a.get(ctx, "/api/v1/namespaces/"+url.PathEscape(cmp.Or(namespace, a.namespace))+"/secrets/"+url.PathEscape(name), &secret)
	return secret.Data, err
}

// get reads the object at a path. It returns errNotFound if there is none.
func (a *API) get(ctx context.Context, path string, object any) error {
	resp, err := a.request(ctx, http.MethodGet, path, nil)
	if err != nil {
		return err
	}
	return json.Unmarshal(resp, object)
}

// create adds an object to the collection at a path. It returns errExists if the name is taken.
func (a *API) create(ctx context.Context, path string, object any) error {
	body, err := json.Marshal(object)
	if err != nil {
		return err
	}
	_, err = a.request(ctx, http.MethodPost, path, body)
	return err
}

func (a *API) request(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, method, a.url+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	// The kubelet replaces the token before it expires, and a command can wait for hours between two requests.
	token, err := os.ReadFile(a.tokenFile)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	req.Header.Set("Content-Type", "application/json")
	resp, err := a.client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	respBody, err := io.ReadAll(io.LimitReader(resp.Body, maxObjectSize))
	switch {
	case err != nil:
		return nil, err
	case resp.StatusCode == http.StatusConflict:
		return nil, errExists
	case resp.StatusCode == http.StatusNotFound:
		return nil, fmt.Errorf("%s %s: %w", method, path, errNotFound)
	case resp.StatusCode >= http.StatusMultipleChoices:
		var status struct{ Message string }
		_ = json.Unmarshal(respBody, &status) // a proxy's response has no message
		return nil, fmt.Errorf("%s %s: %s: %s", method, path, resp.Status, status.Message)
	}
	return respBody, nil
}
