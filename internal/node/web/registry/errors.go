package registry

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/node/web"
)

// Error is the error that clients get.
type Error = web.Error

// Codes of Confluent's API.
const (
	codeForbidden          = 40301
	codeSubjectNotFound    = 40401
	codeVersionNotFound    = 40402
	codeSchemaNotFound     = 40403
	codeSubjectDeleted     = 40404
	codeSubjectNotDeleted  = 40405
	codeVersionDeleted     = 40406
	codeVersionNotDeleted  = 40407
	codeNoSubjectLevel     = 40408
	codeNoSubjectMode      = 40409
	codeNoAssociation      = 40410
	codeIncompatible       = 40901
	codeInvalidSchema      = 42201
	codeInvalidVersion     = 42202
	codeInvalidLevel       = 42203
	codeInvalidMode        = 42204
	codeNotPermitted       = 42205
	codeReferenced         = 42206
	codeInvalidSubject     = 42208
	codeSchemaTooLarge     = 42209
	codeInvalidRules       = 42210
	codeContextNotEmpty    = 42211
	codeStoreFailed        = 50001
	codeStoreTimedOut      = 50002
	codeUnprocessable      = http.StatusUnprocessableEntity
	codeNotFound           = http.StatusNotFound
	codeMethodNotAllowed   = http.StatusMethodNotAllowed
	codeUnsupportedContent = http.StatusUnsupportedMediaType
)

func errorf(code int, format string, args ...any) *Error {
	return &Error{Code: code, Message: fmt.Sprintf(format, args...)}
}

// deniedf returns the error for a denied action.
func deniedf(a acl.Action, format string, args ...any) *Error {
	return &Error{Code: codeForbidden, Message: fmt.Sprintf(format, args...), Denied: &a}
}

// hasCode reports whether err is an [Error] with the code.
func hasCode(err error, code int) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Code == code
}

func subjectNotFound(subject string) *Error {
	return errorf(codeSubjectNotFound, "Subject '%s' not found.", subject)
}

func versionNotFound(version int) *Error {
	return errorf(codeVersionNotFound, "Version %d not found.", version)
}

func schemaNotFound() *Error { return errorf(codeSchemaNotFound, "Schema not found") }
