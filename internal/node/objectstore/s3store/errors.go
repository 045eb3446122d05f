package s3store

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"

	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
)

var errNotS3 = errors.New("the response is not that of an S3 server")

// codeNoSuchKey alone says that an object is missing. The status 404 also comes for a missing bucket, and from proxies.
const codeNoSuchKey = "NoSuchKey"

// errorCode returns S3's name for an error, or "".
func errorCode(err error) string {
	if e, ok := errors.AsType[smithy.APIError](err); ok {
		return e.ErrorCode()
	}
	return ""
}

// httpStatus returns 0 if there was no response.
func httpStatus(err error) int {
	if e, ok := errors.AsType[*smithyhttp.ResponseError](err); ok {
		return e.HTTPStatusCode()
	}
	return 0
}

// isBusy reports whether the server has asked for fewer requests.
func isBusy(err error) bool {
	status := httpStatus(err)
	return status == http.StatusServiceUnavailable || status == http.StatusTooManyRequests
}

// isPermanent reports whether a quick second try would fail in the same way.
func isPermanent(err error) bool {
	switch status := httpStatus(err); status {
	case http.StatusRequestTimeout, http.StatusConflict, http.StatusTooManyRequests:
		return false
	default:
		return (status >= 300 && status < 500) || errors.Is(err, objectstore.ErrNotFound) || errors.Is(err, objectstore.ErrTooShort) ||
			errors.As(err, new(credentialsError))
	}
}

// explain replaces the SDK's chain of errors with the call, the cause and what to fix.
func (b *bucket) explain(verb, key string, err error) error {
	if err == nil {
		return nil
	}
	cause := err
	if e, ok := errors.AsType[credentialsError](err); ok {
		cause = e
	} else if e, ok := errors.AsType[*smithyhttp.RequestSendError](err); ok {
		cause = e.Err
	} else if e, ok := errors.AsType[smithy.APIError](err); ok {
		cause = fmt.Errorf("HTTP %d %.300q", httpStatus(err), e.ErrorCode()+": "+e.ErrorMessage())
	}
	if do := advice(err); do != "" {
		cause = fmt.Errorf("%w; %s", cause, do)
	}
	return fmt.Errorf("%s s3://%s/%s%s: %w", verb, b.name, b.prefix, key, cause)
}

func advice(err error) string {
	switch code, status := errorCode(err), httpStatus(err); {
	case code == "NoSuchBucket":
		return "create the bucket, or correct " + keyPrefix + "url"
	case code == "RequestTimeTooSkewed":
		return "correct the clock of this machine"
	case code == "AuthorizationHeaderMalformed", status/100 == 3:
		return "set " + keyPrefix + "region to the region of the bucket, and check " + keyPrefix + "endpoint"
	case status == http.StatusForbidden, status == http.StatusUnauthorized:
		return "check the credentials, which need s3:PutObject, s3:GetObject, s3:DeleteObject and s3:ListBucket"
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return "check the server's certificate, and name its authority in " + keyPrefix + "ca.file"
	case status == http.StatusNotFound, errors.Is(err, errNotS3):
		return "check " + keyPrefix + "endpoint and " + keyPrefix + "path.style"
	case errors.Is(err, objectstore.ErrStalled), errors.As(err, new(*smithyhttp.RequestSendError)):
		return "check the server, the network and " + keyPrefix + "endpoint"
	}
	return ""
}
