package console

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"net/http"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/node/web"
)

// A change ends with a redirect, so that a reload does not repeat it. The message of success travels to the next page in a
// cookie. In the URL it would appear again with each reload, and any link could make the console say anything.

const (
	successCookie = "barnabas-success"
	// maxSuccessBytes keeps the encoded cookie below the 4,096 bytes that browsers store.
	maxSuccessBytes = 2800
)

// succeed sends the browser to a page of the console, which shows the message once. Each line is a paragraph.
func (v *pageRequest) succeed(message, path string, query ...string) error {
	if len(message) > maxSuccessBytes {
		message = strings.ToValidUTF8(message[:maxSuccessBytes], "") + "…"
	}
	value := base64.RawURLEncoding.EncodeToString(append(signSuccess(v.r, message), message...))
	http.SetCookie(v.w, &http.Cookie{Name: successCookie, Value: value, Path: "/", MaxAge: 60, HttpOnly: true, Secure: v.r.TLS != nil,
		SameSite: http.SameSiteStrictMode})
	if len(query) > 0 {
		path += "?" + queryOf(query...)
	}
	http.Redirect(v.w, v.r, path, http.StatusSeeOther)
	return nil
}

// signSuccess binds a message to the browser's session, because a server on another port of the host can set cookies too.
func signSuccess(r *http.Request, message string) []byte {
	mac := hmac.New(sha256.New, []byte(web.FormToken(r)))
	mac.Write([]byte(message))
	return mac.Sum(nil)
}

// takeSuccess returns the paragraphs of the message of the last change, and deletes it. A page that refreshes itself in
// another tab leaves the message alone.
func takeSuccess(w http.ResponseWriter, r *http.Request) []string {
	cookie, err := r.Cookie(successCookie)
	if mode := r.Header.Get("Sec-Fetch-Mode"); err != nil || (mode != "" && mode != "navigate") {
		return nil
	}
	http.SetCookie(w, &http.Cookie{Name: successCookie, Path: "/", MaxAge: -1})
	value, _ := base64.RawURLEncoding.DecodeString(cookie.Value)
	if len(value) < sha256.Size || !hmac.Equal(value[:sha256.Size], signSuccess(r, string(value[sha256.Size:]))) {
		return nil
	}
	return strings.Split(string(value[sha256.Size:]), "\n")
}
