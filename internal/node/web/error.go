package web

import (
	"encoding/json"
	"net/http"

	"github.com/barnabas-broker/barnabas/acl"
)

// Error is a response that rejects a request, with an error code of Confluent's API. In a code of five digits, the first
// three are the HTTP status.
type Error struct {
	Code    int    `json:"error_code"`
	Message string `json:"message"`

	Denied *acl.Action `json:"-"` // nil unless an ACL could allow the request
}

// Error returns the message.
func (e *Error) Error() string { return e.Message }

// Status returns the HTTP status.
func (e *Error) Status() int {
	if e.Code >= 10000 {
		return e.Code / 100
	}
	return e.Code
}

// Reject responds to a request with an [Error] whose code is the status.
func Reject(w http.ResponseWriter, status int, message string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(Error{Code: status, Message: message})
}
