package s3store

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws/retry"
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
	_, isThrottled := retry.DefaultThrottleErrorCodes[errorCode(err)]
	return isThrottled || status == http.StatusServiceUnavailable || status == http.StatusTooManyRequests
}

// rejectsKeys reports whether the server has said that the keys have expired, or that it does not know them.
func rejectsKeys(err error) bool {
	return slices.Contains([]string{"ExpiredToken", "ExpiredTokenException", "TokenRefreshRequired", "InvalidToken", "InvalidAccessKeyId"}, errorCode(err))
}

// isPermanent reports whether a quick second try would fail in the same way.
func isPermanent(err error) bool {
	if rejectsKeys(err) { // the next try has new ones
		return false
	}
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
	case code == "InvalidObjectState":
		return "the object is archived: restore it in the bucket, and remove the lifecycle rule or the archive tier that has moved it"
	case strings.HasPrefix(code, "KMS."):
		return "check the KMS key of the bucket or of " + keyPrefix + "sse.kms.key.id"
	case rejectsKeys(err):
		return "check the credentials, which have expired or are unknown to the server"
	case status == http.StatusForbidden, status == http.StatusUnauthorized:
		return "check the credentials, which need s3:PutObject, s3:GetObject, s3:DeleteObject and s3:ListBucket, " +
			"and with aws:kms also kms:GenerateDataKey and kms:Decrypt"
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return "check the server's certificate, and name its authority in " + keyPrefix + "ca.file"
	case status == http.StatusNotFound, errors.Is(err, errNotS3):
		return "check " + keyPrefix + "endpoint and " + keyPrefix + "path.style"
	case errors.Is(err, objectstore.ErrStalled), errors.As(err, new(*smithyhttp.RequestSendError)):
		return "check the server, the network and " + keyPrefix + "endpoint"
	}
	return ""
}
