package s3store

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
)

func respondWithError(w http.ResponseWriter, status int, code string) {
	http.Error(w, "<Error><Code>"+code+"</Code></Error>", status)
}

// respondWithSuccess serves a bucket whose only object has the content "x".
func respondWithSuccess(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("ETag", `"1"`)
	if r.URL.Query().Has("list-type") {
		io.WriteString(w, "<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>")
	} else if r.Method == http.MethodGet {
		io.WriteString(w, "x")
	}
}

func callsOf(t *testing.T, s objectstore.Store) map[string]func() error {
	return map[string]func() error{
		"write":  func() error { return s.Put(t.Context(), "k", []byte("x")) },
		"read":   func() error { return s.Read(t.Context(), "k", 0, make([]byte, 1)) },
		"list":   func() error { return listError(objectstore.List(t.Context(), s, "")) },
		"delete": func() error { return s.Delete(t.Context(), "k") },
	}
}

func TestEachCallRetriesWhatTheSDKWould(t *testing.T) {
	for _, tt := range []struct {
		status              int
		code                string
		tries, patientTries int32
	}{
		{500, "InternalError", 3, 3},
		{502, "", 3, 3},
		{400, "RequestTimeout", 3, 3},
		{400, "ExpiredToken", 3, 3},
		{400, "ThrottlingException", 3, 14},
		{503, "SlowDown", 3, 14},
		{429, "", 3, 14},
		{0, "a broken connection", 3, 3},
		{403, "AccessDenied", 1, 1},
		{400, "InvalidArgument", 1, 1},
	} {
		var failures atomic.Int32 // that are left
		o := serve(t, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Connection", "close") // on a used connection, the transport would repeat a broken request by itself
			body, _ := io.ReadAll(r.Body)
			switch {
			case r.Method == http.MethodPut && string(body) != "x":
				t.Errorf("a write has the body %q", body)
			case failures.Add(-1) < 0:
				respondWithSuccess(w, r)
			case tt.status == 0:
				panic(http.ErrAbortHandler)
			default:
				respondWithError(w, tt.status, tt.code)
			}
		})
		for isPatient, tries := range map[bool]int32{false: tt.tries, true: tt.patientTries} {
			o.IsPatient = isPatient
			for name, call := range callsOf(t, open(t, o)) {
				for _, count := range []int32{tries - 1, tries} {
					failures.Store(count)
					if err := call(); (err == nil) != (count < tries) {
						t.Errorf("%s, patient %v, after %d times %d %s: %v", name, isPatient, count, tt.status, tt.code, err)
					}
				}
			}
		}
	}
}

func TestSignatureLeavesOutHeadersThatProxiesChange(t *testing.T) {
	s := open(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
		signature := r.Header.Get("Authorization")
		isSigned := func(name string) bool { return strings.Contains(signature, name) }
		hasSignedSum := r.Method != http.MethodPut || isSigned("content-md5")
		if isSigned("accept-encoding") || isSigned("amz-sdk-") || !isSigned("host;") || !hasSignedSum || r.Header.Get("Accept-Encoding") != "identity" {
			t.Errorf("%s: %v", r.Method, r.Header)
		}
		respondWithSuccess(w, r)
	}))
	for _, call := range callsOf(t, s) {
		must(t, call())
	}
}

func TestAdviceNamesTheCause(t *testing.T) {
	for code, want := range map[string]string{"InvalidObjectState": "is archived", "AccessDenied": "kms:GenerateDataKey and kms:Decrypt",
		"KMS.DisabledException": "check the KMS key", "ExpiredToken": "have expired"} {
		s := open(t, serve(t, func(w http.ResponseWriter, _ *http.Request) { respondWithError(w, http.StatusForbidden, code) }))
		wantFailure(t, callsOf(t, s)["read"](), want)
	}
}

// serveContainerRole makes a handler the only source of credentials.
func serveContainerRole(t *testing.T, handler http.HandlerFunc) {
	withoutMachineCredentials(t)
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", serve(t, handler).Endpoint)
}

func respondWithKeys(w http.ResponseWriter, id string, life time.Duration) {
	fmt.Fprintf(w, `{"AccessKeyId":%q,"SecretAccessKey":%q,"Token":"t","Expiration":%q}`, id, testSecret, time.Now().Add(life).UTC().Format(time.RFC3339))
}

func TestRejectedKeysAreFetchedAgain(t *testing.T) {
	for _, code := range []string{"ExpiredToken", "InvalidAccessKeyId"} {
		var fetches atomic.Int32
		serveContainerRole(t, func(w http.ResponseWriter, _ *http.Request) {
			respondWithKeys(w, fmt.Sprint("KEY", fetches.Add(1)), 6*time.Hour)
		})
		o := serve(t, func(w http.ResponseWriter, r *http.Request) {
			if strings.Contains(r.Header.Get("Authorization"), "=KEY2/") {
				respondWithSuccess(w, r)
			} else {
				respondWithError(w, http.StatusBadRequest, code)
			}
		})
		o.CredentialsFile = ""
		for name, call := range callsOf(t, open(t, o)) {
			if err := call(); err != nil || fetches.Load() != 2 {
				t.Errorf("%s after %s and %d fetches: %v", name, code, fetches.Load(), err)
			}
		}

		// Another program renews the shared file.
		shared := writeCredentials(t, "KEY1", testSecret)
		t.Setenv("AWS_SHARED_CREDENTIALS_FILE", shared)
		s := open(t, o)
		_, err := s.(*bucket).client.Options().Credentials.Retrieve(t.Context())
		must(t, err)
		must(t, os.Rename(writeCredentials(t, "KEY2", testSecret), shared))
		must(t, callsOf(t, s)["write"]())
	}
}

func TestFailedRenewalOfKeysIsLogged(t *testing.T) {
	var fetches atomic.Int32
	serveContainerRole(t, func(w http.ResponseWriter, r *http.Request) {
		if fetches.Add(1) == 1 {
			respondWithKeys(w, "KEY", 2*time.Minute) // so they are due at once
		} else {
			http.NotFound(w, r)
		}
	})
	var logged bytes.Buffer
	o := serve(t, respondWithSuccess)
	o.CredentialsFile, o.Logger = "", slog.New(slog.NewTextHandler(&logged, nil))
	for _, call := range callsOf(t, open(t, o)) {
		must(t, call())
	}
	if text := logged.String(); strings.Count(text, "level=WARN") != 1 || !strings.Contains(text, "404") || strings.Contains(text, testSecret) {
		t.Errorf("the log has %q", text)
	}
}
