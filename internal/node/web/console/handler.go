package console

import (
	"bytes"
	"context"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"errors"
	"html/template"
	"io/fs"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/node/web"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/sr"
)

// pageTimeout is how long the brokers have to respond to the requests of one page.
const pageTimeout = 20 * time.Second

// Options of a Handler. All are required.
type Options struct {
	NodeID  int32
	Version string // the version of this program
	Logger  *slog.Logger
	Memory  *mempool.Budget
	// Registry returns a client of the cluster's schema registry. Its requests are authorized as the caller who.
	Registry func(who *request.Caller) (*sr.Client, error)
	// Connect returns a connection to a broker. Requests on the connection are authorized as the caller who.
	Connect func(ctx context.Context, who *request.Caller, broker int32) (Conn, error)
	// Controller returns the broker that takes the requests for the controller.
	Controller func() int32
	// IsQuorumLost reports whether this node is cut off from the metadata. Every page then says that it may be old.
	IsQuorumLost func() bool
	// WithDirectoryGroups adds the groups of an account, and reports whether it could read them.
	WithDirectoryGroups func(auth.Principal) (auth.Principal, bool)
}

// Handler serves the pages.
type Handler struct {
	options  Options
	pages    map[string]*template.Template
	version  string // digest of the assets; part of their URLs, so that browsers do not use stale copies
	routes   *http.ServeMux
	reads    web.KeyedSemaphore // see beginRead
	scans    scanSlots
	previews openPreviews
	provider bool // users can log in through an identity provider
}

//go:embed pages assets
var files embed.FS

// NewHandler returns the handler of the console.
func NewHandler(o Options) *Handler {
	h := &Handler{options: o, pages: map[string]*template.Template{}, routes: http.NewServeMux(), scans: newScanSlots(o.Memory.Open(mempool.Tasks))}
	digest := sha256.New()
	assets, _ := fs.Glob(files, "assets/*")
	for _, name := range assets {
		content, _ := files.ReadFile(name)
		digest.Write(content)
	}
	h.version = hex.EncodeToString(digest.Sum(nil)[:6])
	layout := template.Must(template.New("layout.html").Funcs(functions).Funcs(formFunctions).ParseFS(files, "pages/layout.html"))
	pages, _ := fs.Glob(files, "pages/*.html")
	for _, name := range pages {
		if name != "pages/layout.html" {
			h.pages[strings.TrimSuffix(strings.TrimPrefix(name, "pages/"), ".html")] = template.Must(template.Must(layout.Clone()).ParseFS(files, name))
		}
	}
	for pattern, serve := range pageRoutes() {
		h.routes.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) { h.newPageRequest(w, r, serve) })
	}
	h.routes.HandleFunc("GET /assets/{name}", func(w http.ResponseWriter, r *http.Request) { h.serveAsset(w, r, r.PathValue("name")) })
	h.routes.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		h.Reject(w, r, http.StatusNotFound, "there is no such page")
	})
	return h
}

// Patterns returns the routes of all pages and forms, sorted, in the syntax of [http.ServeMux].
func Patterns() []string { return slices.Sorted(maps.Keys(pageRoutes())) }

func pageRoutes() map[string]func(*pageRequest) error {
	return map[string]func(*pageRequest) error{
		"GET /{$}":                    with((*pageRequest).describe, (*pageRequest).overviewPage),
		"GET /topics":                 with((*pageRequest).describe, (*pageRequest).topicsPage),
		"GET /topics/{topic}":         with((*pageRequest).pathTopic, (*pageRequest).serveTopic),
		"GET /topics/{topic}/records": (*pageRequest).showRecords,
		"GET /topics/{topic}/records/{partition}/{offset}":       (*pageRequest).serveRecord,
		"GET /topics/{topic}/records/{partition}/{offset}/value": (*pageRequest).downloadRecordValue,
		"GET /topics/{topic}/write":                              with((*pageRequest).pathTopic, (*pageRequest).serveProduceForm),
		"POST /topics/{topic}/write":                             with((*pageRequest).pathTopic, (*pageRequest).serveProduceForm),
		"POST /topics/{topic}/download":                          (*pageRequest).downloadRecords,
		"/topics/{topic}/replay":                                 (*pageRequest).serveReplay,
		"/topics/{topic}/delete-records":                         with((*pageRequest).pathTopic, (*pageRequest).deleteRecords),
		"GET /new-topic":                                         (*pageRequest).serveNewTopicForm,
		"POST /new-topic":                                        (*pageRequest).serveNewTopicForm,
		"GET /groups":                                            with((*pageRequest).describe, (*pageRequest).groupsPage),
		"GET /group":                                             (*pageRequest).serveGroup,
		"POST /group/reset":                                      (*pageRequest).serveOffsetReset,
		"GET /brokers":                                           with((*pageRequest).describe, (*pageRequest).brokersPage),
		"GET /reassignments":                                     (*pageRequest).reassignmentsPage,
		"GET /schemas":                                           (*pageRequest).subjectsPage,
		"GET /schema":                                            (*pageRequest).subjectPage,
		"GET /schema/compare":                                    (*pageRequest).comparePage,
		"GET /clients":                                           with((*pageRequest).describe, (*pageRequest).clientsPage),
		"GET /tenants":                                           (*pageRequest).tenantsPage,
		"GET /keys":                                              (*pageRequest).keysPage,
		"GET /quotas":                                            (*pageRequest).quotasPage,
		"GET /mirrors":                                           (*pageRequest).mirrorsPage,
		"GET /security/principal":                                (*pageRequest).principalPage,
		"GET /security":                                          (*pageRequest).securityPage,
		"GET /security/allow":                                    (*pageRequest).serveAddACLForm,
		"POST /security/allow":                                   (*pageRequest).serveAddACLForm,
		"GET /security/connect":                                  (*pageRequest).connectPage,
		"GET /security/denials":                                  with((*pageRequest).describe, (*pageRequest).denialsPage),
		"GET /security/explain":                                  (*pageRequest).serveExplainAccess,
		// These routes serve forms of type changeForm, and accept both GET and POST.
		"/topics/{topic}/settings":   with((*pageRequest).pathTopic, (*pageRequest).topicSettings),
		"/topics/{topic}/partitions": with((*pageRequest).pathTopic, (*pageRequest).addPartitions),
		"/topics/{topic}/delete":     with((*pageRequest).pathTopic, (*pageRequest).deleteTopic),
		"/undelete-topic":            (*pageRequest).undeleteTopic,
		"/schemas/register":          (*pageRequest).registerSchema,
		"/quotas/change":             (*pageRequest).changeQuotas,
		"/group/delete":              (*pageRequest).serveGroupDeletion,
		"/brokers/{broker}/settings": (*pageRequest).brokerSettings,
		"/security/delete-acl":       (*pageRequest).deleteACL,
		"/security/new-user":         (*pageRequest).newUser,
		"/security/password":         (*pageRequest).changePassword,
		"/security/delete-user":      (*pageRequest).deleteUser,
	}
}

// with returns a page that cannot be served without the result of get.
func with[T any](get func(*pageRequest) (T, error), serve func(*pageRequest, T) error) func(*pageRequest) error {
	return func(v *pageRequest) error {
		needed, err := get(v)
		if err != nil {
			return err
		}
		return serve(v, needed)
	}
}

// ServeHTTP implements http.Handler, for people that have logged in.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) { h.routes.ServeHTTP(w, r) }

// Site returns the pages for users who have not logged in. provider may be nil. Site is called once, before any page is
// served.
func (h *Handler) Site(provider *web.Provider) *web.Site {
	h.provider = provider != nil
	return &web.Site{Public: h.servePublic, Reject: h.Reject, Provider: provider}
}

func (h *Handler) servePublic(w http.ResponseWriter, r *http.Request, status int, problem string) {
	if name, ok := strings.CutPrefix(r.URL.Path, "/assets/"); ok && status == 0 {
		h.serveAsset(w, r, name)
		return
	}
	next := r.PostFormValue("next")
	if status == 0 {
		status = http.StatusUnauthorized
		if r.URL.Path == web.LoginPath {
			status = http.StatusOK
		} else if r.Method == http.MethodGet {
			next = r.URL.RequestURI()
		} else if r.Method == http.MethodPost {
			next, problem = h.pageBehind(r), "your session has ended, and nothing was changed: log in, and send the form again"
		}
	}
	h.render(w, r, status, "login", "Log in", "", map[string]any{"Problem": toSentence(problem), "Next": next,
		"Provider": h.provider, "Passwords": web.TakesPasswords(r) || !h.provider})
}

// pageBehind returns the page that has the form of a POST. That is the same URL, unless it takes only POST.
func (h *Handler) pageBehind(r *http.Request) string {
	if _, pattern := h.routes.Handler(&http.Request{Method: http.MethodGet, URL: r.URL}); pattern != "/" || r.URL.Path == web.LoginPath {
		return r.URL.RequestURI()
	}
	if from, err := url.Parse(r.Referer()); err == nil && from.Host == r.Host {
		return from.RequestURI()
	}
	return "/"
}

// Reject responds with an error page.
func (h *Handler) Reject(w http.ResponseWriter, r *http.Request, status int, problem string) {
	h.render(w, r, status, "error", titleOf(status), "", displayedError{Text: toSentence(problem)})
}

func (h *Handler) serveAsset(w http.ResponseWriter, r *http.Request, name string) {
	if _, err := fs.Stat(files, "assets/"+name); err != nil || name == "" || strings.Contains(name, "/") {
		http.NotFound(w, r)
		return
	}
	if r.URL.Query().Get("v") == h.version {
		w.Header().Set("Cache-Control", "private, max-age=31536000, immutable")
	}
	http.ServeFileFS(w, r, files, "assets/"+name)
}

// page is the data for the layout template, which surrounds the body of every page.
type page struct {
	Title   string
	Section string // the entry of the navigation menu to highlight
	User    string // empty: not logged in
	Session bool   // the user can log out
	Token   string
	Assets  string
	Version string
	Node    int32
	Body    any

	QuorumLost bool // the metadata behind the page may be old
	May        permitted
	// PostedFrom is set if the page is the response to a form. It takes the place of the POST in the browser's history.
	PostedFrom string
	// IsInterruption is true for a page that keeps a user from sending a form, such as the login; see forms.js.
	IsInterruption bool
	Success        []string // what the last form has changed; see [pageRequest.succeed]
}

func (h *Handler) render(w http.ResponseWriter, r *http.Request, status int, name, title, section string, body any) {
	p := page{Title: title, Section: section, Token: web.FormToken(r), Session: web.HasSession(r), Assets: h.version,
		Version: h.options.Version, Node: h.options.NodeID, Body: body}
	if who := web.MayCall(r); who != nil {
		p.User = who.Principal.String()
		p.QuorumLost = h.options.IsQuorumLost()
		p.Success, p.May = takeSuccess(w, r), permittedTo(who)
	}
	if r.Method == http.MethodPost {
		p.PostedFrom = h.pageBehind(r)
	}
	p.IsInterruption = name == "login" || name == "error"
	var b bytes.Buffer
	if err := h.pages[name].Execute(&b, &p); err != nil {
		h.options.Logger.Error("cannot render a console page", "page", name, "err", err)
		http.Error(w, "the page cannot be rendered; the broker's log says why", http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(status)
	w.Write(b.Bytes())
}

// pageRequest holds the state of one HTTP request from an authenticated user.
type pageRequest struct {
	*cluster
	h        *Handler
	w        http.ResponseWriter
	r        *http.Request
	registry *sr.Client // with the permissions of the user
}

func (h *Handler) newPageRequest(w http.ResponseWriter, r *http.Request, serve func(*pageRequest) error) {
	ctx, cancel := context.WithTimeout(r.Context(), pageTimeout)
	defer cancel()
	v := &pageRequest{cluster: &cluster{ctx: ctx, options: &h.options, who: web.CallerOf(r), conns: map[int32]*brokerConn{}}, h: h, w: w, r: r}
	defer v.close()
	var err error
	if v.registry, err = h.options.Registry(v.who); err == nil {
		err = serve(v)
	}
	if err != nil {
		status, f := v.explainError(err)
		h.render(w, r, status, "error", titleOf(status), "", f)
	}
}

func titleOf(status int) string {
	switch status {
	case http.StatusForbidden:
		return "Not allowed"
	case http.StatusBadRequest, http.StatusConflict:
		return "This does not work"
	case http.StatusNotFound:
		return "Not found"
	case http.StatusBadGateway, http.StatusGatewayTimeout:
		return "The brokers do not respond"
	}
	return http.StatusText(status)
}

func (v *pageRequest) showPage(name, title, section string, body any) error {
	v.h.render(v.w, v.r, http.StatusOK, name, title, section, body)
	return nil
}

// queryOf encodes alternating names and values as a query string, and leaves out empty values.
func queryOf(pairs ...string) string {
	q := url.Values{}
	for i := 0; i+1 < len(pairs); i += 2 {
		if pairs[i+1] != "" {
			q.Set(pairs[i], pairs[i+1])
		}
	}
	return q.Encode()
}

// displayedError is an error as a person sees it.
type displayedError struct {
	Text    string
	Command string // a command with which an administrator can fix the problem
	Link    string // URL of a form that does the same as Command
	// IsDenial says that an ACL denies the permission. Command then only finds that ACL.
	IsDenial bool
}

// inputError is a mistake by the user in a form or a URL.
type inputError string

// Error implements error.
func (e inputError) Error() string { return string(e) }

// explainError returns the status and the text for an error.
func (v *pageRequest) explainError(err error) (int, displayedError) {
	var denied *deniedError
	var input inputError
	var code protocol.ErrorCode
	f := displayedError{Text: toSentence(withoutCodes(incident.Reason(err), err))}
	switch {
	case errors.As(err, &denied):
		return http.StatusForbidden, v.describeMissingPermission(denied)
	case errors.As(err, &input), ops.OutcomeOf(err) == ops.NotDone && !errors.As(err, new(*kerr.Error)):
		return http.StatusBadRequest, f
	case errors.Is(err, context.DeadlineExceeded):
		f.Text = "The brokers did not respond in time. The overview shows whether they are running."
		return http.StatusGatewayTimeout, f
	case errors.Is(err, protocol.ErrUnknownTopicOrPartition):
		f.Text = "There is no such topic or partition."
		return http.StatusNotFound, f
	case ops.RegistryStatus(err)/100 == 4:
		return ops.RegistryStatus(err), f
	case errors.As(err, &code), errors.As(err, new(*kerr.Error)):
		return http.StatusConflict, f
	}
	v.h.options.Logger.Warn("a page of the console failed", "path", v.r.URL.Path, "principal", v.who.Principal.String(), "err", err)
	return http.StatusBadGateway, f
}

// toDisplayedError converts an error that affects only a part of a page into a failure to show there. It returns nil if err is
// nil.
func (v *pageRequest) toDisplayedError(err error) *displayedError {
	if err == nil {
		return nil
	}
	_, f := v.explainError(err)
	return &f
}

// noteHidden adds the error of an optional part, if there is one, to the list of a page.
func (v *pageRequest) noteHidden(hidden *[]displayedError, err error) {
	if err != nil {
		*hidden = append(*hidden, *v.toDisplayedError(err))
	}
}

// trimmedFormValue returns a form field or query parameter, with surrounding spaces removed.
func (v *pageRequest) trimmedFormValue(name string) string {
	return strings.TrimSpace(v.r.FormValue(name))
}

// serveCommandIfRequested reports whether the request only asks for the command line that is equivalent to a form, and if so writes
// that command line as the response. The page sends such requests while the user fills in the form.
func (v *pageRequest) serveCommandIfRequested(command suggest.Line) bool {
	if v.r.PostFormValue("do") != "command" {
		return false
	}
	v.w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	v.w.Write([]byte(command.OrComment()))
	return true
}
