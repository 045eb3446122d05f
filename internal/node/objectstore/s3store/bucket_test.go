package s3store

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/internal/testkit/fipstest"
)

const testSecret = "a secret of a test"

func serve(t *testing.T, handler http.HandlerFunc) objectstore.Options {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return objectstore.Options{URL: "s3://bucket/p", Endpoint: server.URL, CredentialsFile: writeCredentials(t, "FILE", testSecret)}
}

// recordPuts starts a server that accepts every PUT.
func recordPuts(t *testing.T) (objectstore.Options, chan *http.Request) {
	requests := make(chan *http.Request, 10)
	return serve(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("ETag", `"1"`)
		requests <- r.Clone(t.Context())
	}), requests
}

func TestOpenNamesTheWrongSetting(t *testing.T) {
	for o, want := range map[objectstore.Options]string{
		{URL: "s3://id:hush@bucket"}:                      "storage.url",
		{URL: "s3://bucket?key=hush"}:                     "storage.url",
		{URL: "s3://bucket/a/../b"}:                       "storage.url",
		{URL: "file://relative/path"}:                     "storage.url",
		{URL: "file:///path", Region: "r"}:                "names a directory",
		{URL: "s3://bucket", StorageClass: "glacier"}:     "cannot be read at once",
		{URL: "s3://bucket", KMSKeyID: "k"}:               "sse=aws:kms",
		{URL: "s3://bucket", Endpoint: "host:9000"}:       "storage.endpoint",
		{URL: "s3://bucket", CAFile: os.DevNull}:          "storage.ca.file",
		{URL: "s3://bucket", CredentialsFile: os.DevNull}: "[default]",
		{URL: "s3://bucket", CredentialsFile: "missing"}:  "open missing",
	} {
		_, err := objectstore.Open(o, Open)
		wantFailure(t, err, want)
		if strings.Contains(fmt.Sprint(err), "hush") {
			t.Errorf("a secret is shown: %v", err)
		}
	}
}

func TestOtherServerIsNoEmptyStore(t *testing.T) {
	for _, status := range []int{http.StatusOK, http.StatusNotFound} {
		s := open(t, serve(t, func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "<html></html>", status) }))
		wantFailure(t, s.Put(t.Context(), "k", nil), "endpoint")
		wantFailure(t, listError(objectstore.List(t.Context(), s, "")), "endpoint")
		wantFailure(t, s.Read(t.Context(), "k", 1, make([]byte, len("<html></html>\n"))), "p/k")
	}
}

func TestIncompleteListFails(t *testing.T) {
	for _, page := range []string{
		"<IsTruncated>true</IsTruncated></ListBucketResult>",
		"<IsTruncated>true</IsTruncated><NextContinuationToken>same</NextContinuationToken></ListBucketResult>",
		"<IsTruncated>false</IsTruncated><Contents><Key>p/k</Key></Contents>",
	} {
		s := open(t, serve(t, func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "<ListBucketResult>"+page) }))
		wantFailure(t, listError(objectstore.List(t.Context(), s, "")), "list")
	}
}

func TestOnlyProgressExtendsTheDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for size, survives := range map[int]bool{progressSize: true, 1: false} {
			err := new(bucket).sendOnce(t.Context(), 2*time.Second, func(ctx context.Context, r *request) error {
				body := &progressReader{ReadCloser: io.NopCloser(strings.NewReader(strings.Repeat("x", 10*size))), onProgress: r.onProgress}
				for range 10 {
					time.Sleep(time.Second)
					body.Read(make([]byte, size))
				}
				return ctx.Err()
			})
			if (err == nil) != survives {
				t.Errorf("%d bytes a second: %v", size, err)
			}
		}
	})
}

func TestBucketIsInPathOrHost(t *testing.T) {
	o, requests := recordPuts(t)
	address := strings.TrimPrefix(o.Endpoint, "http://")
	for want, pathStyle := range map[string]*bool{"store.test/bucket/p/k": nil, "bucket.store.test/p/k": new(false)} {
		o.Endpoint, o.PathStyle = "http://store.test", pathStyle
		s := open(t, o).(*bucket)
		s.transport.Proxy = nil
		s.transport.DialContext = func(context.Context, string, string) (net.Conn, error) { return net.Dial("tcp", address) }
		must(t, s.Put(t.Context(), "k", nil))
		if r := <-requests; r.Host+r.URL.Path != want {
			t.Errorf("%s%s, want %s", r.Host, r.URL.Path, want)
		}
	}
}

func TestPutHasChecksumInFIPSMode(t *testing.T) {
	fipstest.Run(t, func() {
		o, requests := recordPuts(t)
		must(t, open(t, o).Put(t.Context(), "k", []byte("abc")))
		if r := <-requests; r.Header.Get("Content-MD5") != "kAFQmDzST7DWlj99KOF/cg==" || r.ContentLength != 3 {
			t.Error(r.Header)
		}
		o.CredentialsFile = writeCredentials(t, "ID", "short")
		_, err := objectstore.Open(o, Open)
		wantFailure(t, err, "FIPS")
	})
}

// serveRoles stands in for the services that give a role's keys.
func serveRoles(w http.ResponseWriter, r *http.Request) {
	const keys = `{"Code":"Success","AccessKeyId":%q,"SecretAccessKey":%q,"Token":"t","Expiration":"2100-01-01T00:00:00Z"}`
	switch r.URL.Path {
	case "/latest/api/token", "/latest/meta-data/iam/security-credentials/":
		w.Header().Set("X-Aws-Ec2-Metadata-Token-Ttl-Seconds", "300")
		io.WriteString(w, "role")
	case "/latest/meta-data/iam/security-credentials/role":
		fmt.Fprintf(w, keys, "INSTANCE", testSecret)
	case "/container":
		fmt.Fprintf(w, keys, "CONTAINER", testSecret)
	default:
		fmt.Fprintf(w, "<%[1]sResponse><%[1]sResult><Credentials><AccessKeyId>WEB</AccessKeyId>"+
			"<SecretAccessKey>%[2]s</SecretAccessKey><SessionToken>t</SessionToken>"+
			"<Expiration>2100-01-01T00:00:00Z</Expiration></Credentials></%[1]sResult></%[1]sResponse>", "AssumeRoleWithWebIdentity", testSecret)
	}
}

// withoutMachineCredentials hides the settings, the files and the metadata service of this machine from the SDK.
func withoutMachineCredentials(t *testing.T) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	t.Setenv("AWS_CONFIG_FILE", os.DevNull)
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", os.DevNull)
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
}

// Each source of credentials is added to those before it, and must win.
func TestSourcesOfCredentials(t *testing.T) {
	withoutMachineCredentials(t)
	withFile, requests := recordPuts(t)
	o, roles := objectstore.Options{URL: withFile.URL, Endpoint: withFile.Endpoint}, serve(t, serveRoles).Endpoint
	wantKey := func(s objectstore.Store, id string) {
		t.Helper()
		must(t, s.Put(t.Context(), "k", nil))
		if got := (<-requests).Header.Get("Authorization"); !strings.Contains(got, "Credential="+id+"/") {
			t.Errorf("%q, want the key %s", got, id)
		}
	}
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", roles)
	wantFailure(t, open(t, o).Put(t.Context(), "k", nil), "no credentials")

	t.Setenv("AWS_EC2_METADATA_DISABLED", "false")
	wantKey(open(t, o), "INSTANCE")
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", roles+"/container")
	wantKey(open(t, o), "CONTAINER")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", writeCredentials(t, "SHARED", testSecret))
	wantKey(open(t, o), "SHARED")
	t.Setenv("AWS_ENDPOINT_URL_STS", roles)
	t.Setenv("AWS_ROLE_ARN", "arn:aws:iam::123456789012:role/broker")
	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", withFile.CredentialsFile)
	wantKey(open(t, o), "WEB")
	t.Setenv("AWS_ACCESS_KEY_ID", "ENVIRONMENT")
	t.Setenv("AWS_SECRET_ACCESS_KEY", testSecret)
	wantKey(open(t, o), "ENVIRONMENT")

	s := open(t, withFile)
	wantKey(s, "FILE")
	must(t, os.Rename(writeCredentials(t, "ROTATED", testSecret), withFile.CredentialsFile))
	wantKey(s, "ROTATED")
	must(t, os.WriteFile(withFile.CredentialsFile, []byte("\ufeff[default]\r\naws_access_key_id=A\r\naws_secret_access_key="+testSecret), 0o600))
	wantFailure(t, s.Put(t.Context(), "k", nil), "byte order mark")
	must(t, os.Remove(withFile.CredentialsFile))
	wantFailure(t, s.Put(t.Context(), "k", nil), "credentials.file")
}

func TestPutAsksForEncryptionAndStorageClass(t *testing.T) {
	o, requests := recordPuts(t)
	o.Encryption, o.KMSKeyID, o.StorageClass = "aws:kms", "the-key", "INTELLIGENT_TIERING"
	must(t, open(t, o).Put(t.Context(), "k", nil))
	r := <-requests
	for name, want := range map[string]string{"x-amz-server-side-encryption": o.Encryption,
		"x-amz-server-side-encryption-aws-kms-key-id": o.KMSKeyID, "x-amz-storage-class": o.StorageClass} {
		if got := r.Header.Get(name); got != want {
			t.Errorf("%s: %q", name, got)
		}
	}
}
