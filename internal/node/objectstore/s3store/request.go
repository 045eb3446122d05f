package s3store

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/base/textfile"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
)

const (
	progressSize    = 32 << 10 // this much of a body counts as progress, so a trickle does not keep a request alive
	maxDocumentSize = 4 << 20  // bounds a page of a list and an error, before the SDK decodes them
)

// newTransport returns a transport for HTTP/1.1, where a request that hangs delays no other.
func newTransport(caFile string, hostRule tlsconf.HostRule) (*http.Transport, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if caFile != "" {
		pem, err := textfile.Read(caFile, 16<<20, textfile.AsIs)
		if err != nil {
			return nil, err
		}
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("%s has no certificate in PEM form", caFile)
		}
	}
	return hostRule.Apply(&http.Transport{
		Proxy:           http.ProxyFromEnvironment,
		TLSClientConfig: config,
		// The transport goes on connecting after a request has ended, so these two steps need their own limits.
		DialContext:            (&net.Dialer{Timeout: 30 * time.Second}).DialContext,
		TLSHandshakeTimeout:    30 * time.Second,
		IdleConnTimeout:        10 * time.Second, // short, because a PUT fails if the server closes the connection first
		MaxIdleConnsPerHost:    64,
		MaxResponseHeaderBytes: 64 << 10,
		DisableCompression:     true,
	}), nil
}

// sendOnce calls send with a context that ends when the request makes no progress.
func (b *bucket) sendOnce(parent context.Context, stallTimeout time.Duration, send sendFunc) error {
	ctx, cancel := context.WithCancel(parent)
	defer cancel()
	timer := time.AfterFunc(stallTimeout, cancel)
	defer timer.Stop()
	switch err := send(ctx, &request{transport: b.transport, maxResponseSize: maxDocumentSize, onProgress: func() { timer.Reset(stallTimeout) }}); {
	case err == nil || ctx.Err() == nil:
		return err
	case parent.Err() != nil:
		return parent.Err()
	}
	return fmt.Errorf("%w for %v", objectstore.ErrStalled, stallTimeout)
}

// unsignedHeaders are those that the SDK would sign, and that a proxy may change or drop. For example, the front end of Google
// Cloud Storage adds to Accept-Encoding before the signature is checked. None of them affects what a request does to an object.
var unsignedHeaders = []string{"Accept-Encoding", "Amz-Sdk-Invocation-Id", "Amz-Sdk-Request"}

// proxySafeSigner leaves unsignedHeaders out of the signature. They are still sent.
type proxySafeSigner struct{ s3.HTTPSignerV4 }

// SignHTTP implements s3.HTTPSignerV4.
func (s proxySafeSigner) SignHTTP(ctx context.Context, keys aws.Credentials, r *http.Request, payloadHash, service, region string,
	now time.Time, options ...func(*v4.SignerOptions)) error {
	hidden := http.Header{}
	for _, name := range unsignedHeaders {
		if values, ok := r.Header[name]; ok {
			hidden[name] = values
			delete(r.Header, name)
		}
	}
	err := s.HTTPSignerV4.SignHTTP(ctx, keys, r, payloadHash, service, region, now, options...)
	maps.Copy(r.Header, hidden)
	return err
}

// request is the SDK's HTTP client for one try. It follows no redirect.
type request struct {
	transport       *http.Transport
	maxResponseSize int64
	onProgress      func()
}

func (r *request) option(o *s3.Options) { o.HTTPClient = r }

// Do implements s3.HTTPClient.
func (r *request) Do(req *http.Request) (*http.Response, error) {
	if req.Body != nil {
		req.Body = &progressReader{ReadCloser: req.Body, onProgress: r.onProgress}
	}
	resp, err := r.transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	r.onProgress()
	resp.Body = &progressReader{ReadCloser: http.MaxBytesReader(nil, resp.Body, r.maxResponseSize), onProgress: r.onProgress}
	return resp, nil
}

// progressReader calls onProgress after each progressSize bytes.
type progressReader struct {
	io.ReadCloser
	onProgress func()
	unreported int
}

// Read implements io.Reader.
func (r *progressReader) Read(p []byte) (int, error) {
	n, err := r.ReadCloser.Read(p[:min(len(p), 4*progressSize)]) // the reader of a chunked body returns only when p is full
	r.unreported += n
	if r.unreported >= progressSize {
		r.unreported = 0
		r.onProgress()
	}
	return n, err
}
