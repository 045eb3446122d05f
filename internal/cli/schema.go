package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

func schemaCommand() *command {
	return &command{name: "schema", summary: "list, show, check, register and delete schemas", sub: []*command{
		schemaListCommand(), schemaShowCommand(), schemaCheckCommand(), schemaRegisterCommand(), schemaDeleteCommand(),
	}}
}

// schemaRow describes one version of a schema.
type schemaRow struct {
	Subject string `json:"subject"`
	Version int    `json:"version"`
	ID      int    `json:"id"`
	Type    string `json:"type"`
	Schema  string `json:"schema,omitempty"`
}

func newSchemaRow(s sr.SubjectSchema) schemaRow {
	return schemaRow{Subject: s.Subject, Version: s.Version, ID: s.ID, Type: s.Type.String(), Schema: s.Schema.Schema}
}

// addRegistryFlag adds the flag for the address of the schema registry.
func addRegistryFlag(f *cmdline.FlagSet, url *string) {
	f.String(url, "registry", 'r', "URL", "schema registry URL (default: $BARNABAS_REGISTRY, or the cluster's own registry)")
}

func schemaListCommand() *command {
	var url string
	return &command{
		name: "list", args: "[SUBJECT]...", maxArgs: -1, summary: "List subjects with their newest schemas, or all versions of the given subjects",
		flags: func(f *cmdline.FlagSet) { addRegistryFlag(f, &url) },
		run: func(e *env, subjects []string) error {
			return e.withRegistry(url, func(ctx context.Context, registry *sr.Client) error {
				rows := []schemaRow{}
				if len(subjects) == 0 {
					newest, err := newestSchemas(ctx, registry)
					if err != nil {
						return err
					}
					for _, s := range newest {
						rows = append(rows, newSchemaRow(s))
					}
				}
				for _, subject := range subjects {
					all, err := registry.Schemas(ctx, subject)
					if err != nil {
						return session.WrapFailure(err, "cannot read the schemas of %s", subject)
					}
					for _, s := range all {
						rows = append(rows, newSchemaRow(s))
					}
				}
				t := newTable("SUBJECT", ">VERSION", ">ID", "TYPE")
				for _, r := range rows {
					t.addRow(r.Subject, formatNumber(r.Version), formatNumber(r.ID), r.Type)
				}
				return e.show(rows, t.writeTo)
			})
		},
	}
}

// newestSchemas returns the newest version of each subject, in the order of their names.
//
// One request gets them all. Another registry may reject that request or truncate its response, so each subject that the
// response lacks is read on its own.
func newestSchemas(ctx context.Context, registry *sr.Client) ([]sr.SubjectSchema, error) {
	names, err := registry.Subjects(ctx)
	if err != nil {
		return nil, session.WrapFailure(err, "cannot list subjects")
	}
	slices.Sort(names)
	const allContexts = ":*:"
	listed, _ := registry.AllSchemas(sr.WithParams(ctx, sr.LatestOnly, sr.SubjectPrefix(allContexts)))
	bySubject := map[string]sr.SubjectSchema{}
	for _, s := range listed {
		if s.Version > bySubject[s.Subject].Version {
			bySubject[s.Subject] = s
		}
	}
	var newest []sr.SubjectSchema
	for _, name := range names {
		s, isListed := bySubject[name]
		if !isListed {
			if s, err = registry.SchemaByVersion(ctx, name, -1); err != nil {
				return nil, session.WrapFailure(err, "cannot read the newest schema of %s", name)
			}
		}
		newest = append(newest, s)
	}
	return newest, nil
}

func schemaShowCommand() *command {
	var url string
	return &command{
		name: "show", args: "SUBJECT[:VERSION]|ID", minArgs: 1, maxArgs: 1,
		summary: "Print a schema: the newest of a subject, one of its versions, or the one with an id",
		flags:   func(f *cmdline.FlagSet) { addRegistryFlag(f, &url) },
		run: func(e *env, args []string) error {
			return e.withRegistry(url, func(ctx context.Context, registry *sr.Client) error {
				found, err := findSchema(ctx, registry, args[0])
				if err != nil {
					return err
				}
				return e.reportDone(found, strings.TrimSuffix(found.Schema, "\n"))
			})
		},
	}
}

// findSchema returns the schema that SUBJECT, SUBJECT:VERSION or ID names.
func findSchema(ctx context.Context, registry *sr.Client, name string) (schemaRow, error) {
	if id, err := strconv.Atoi(name); err == nil {
		s, err := registry.SchemaByID(ctx, id)
		return schemaRow{ID: id, Type: s.Type.String(), Schema: s.Schema}, session.WrapFailure(err, "cannot read schema %d", id)
	}
	subject, version := splitSubjectVersion(name)
	s, err := registry.SchemaByVersion(ctx, subject, version)
	return newSchemaRow(s), session.WrapFailure(err, "cannot read the schema of %s", name)
}

// splitSubjectVersion reads SUBJECT:VERSION. Without a version, it returns -1.
func splitSubjectVersion(name string) (subject string, version int) {
	if i := strings.LastIndexByte(name, ':'); i > 0 {
		if n, err := strconv.Atoi(name[i+1:]); err == nil && n > 0 {
			return name[:i], n
		}
	}
	return name, -1
}

func schemaCheckCommand() *command {
	var url string
	var file schemaFile
	return &command{
		name: "check", args: "SUBJECT FILE|-", minArgs: 2, maxArgs: 2, summary: "Check whether a schema is compatible with a subject, without registering it",
		detail: "\nThe exit code is 4 if the schema is not compatible.",
		flags:  func(f *cmdline.FlagSet) { addRegistryFlag(f, &url); file.addFlags(f) },
		run: func(e *env, args []string) error {
			if err := file.read(e, args[1]); err != nil {
				return err
			}
			return e.withRegistry(url, func(ctx context.Context, registry *sr.Client) error {
				resp, err := file.check(ctx, registry, args[0])
				if err != nil {
					return err
				}
				result := struct {
					Compatible bool     `json:"compatible"`
					Messages   []string `json:"messages"`
				}{resp.Is, append([]string{}, resp.Messages...)}
				text := "compatible"
				if !resp.Is {
					text = strings.Join(append([]string{"not compatible"}, resp.Messages...), "\n  ")
				}
				return e.showVerdict(result, asLines(text), !resp.Is)
			})
		},
	}
}

func schemaRegisterCommand() *command {
	var url string
	var file schemaFile
	return &command{
		name: "register", args: "SUBJECT FILE|-", minArgs: 2, maxArgs: 2, summary: "Register a schema as the next version of a subject, if it is compatible",
		detail: `
The imports of a .proto file are read from its directory, or one above it. Each is registered first, with its path as the subject.`,
		flags: func(f *cmdline.FlagSet) { addRegistryFlag(f, &url); file.addFlags(f) },
		run: func(e *env, args []string) error {
			if err := file.read(e, args[1]); err != nil {
				return err
			}
			return e.withRegistry(url, func(ctx context.Context, registry *sr.Client) error {
				if err := file.rejectBeforeImports(ctx, registry, args[0]); err != nil {
					return err
				}
				s, err := file.withReferences(ctx, registry, func(subject string, imported sr.Schema) (int, error) {
					row, err := registerSchema(ctx, registry, subject, imported)
					if err != nil {
						return 0, errors.Join(err, &session.Failure{What: "the import " + subject + " is not registered"})
					}
					fmt.Fprintln(e.Stderr, row.registeredText())
					return row.Version, nil
				})
				if err != nil {
					return err
				}
				row, err := registerSchema(ctx, registry, args[0], s)
				if err != nil {
					return err
				}
				return e.reportDone(row, row.registeredText())
			})
		},
	}
}

// registerSchema returns a row without the text of the schema.
func registerSchema(ctx context.Context, registry *sr.Client, subject string, s sr.Schema) (schemaRow, error) {
	plan, err := ops.PlanSchemaRegistration(ctx, registry, subject, s)
	if err != nil {
		return schemaRow{}, err
	}
	_, err = plan.Execute(ctx, nil, ops.Unconfirmed)
	row := newSchemaRow(plan.Registered)
	row.Schema = ""
	return row, err
}

func (r schemaRow) registeredText() string {
	return fmt.Sprintf("subject %s has the schema as%s id %d", r.Subject, textIf(r.Version > 0, fmt.Sprintf(" version %d,", r.Version)), r.ID)
}

// withRegistry calls f with a schema registry client. The context of f expires after --timeout.
func (e *env) withRegistry(url string, f func(context.Context, *sr.Client) error) error {
	registry, err := e.registryClient(url)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(e.Ctx, e.Timeout)
	defer cancel()
	return f(ctx, registry)
}

// registryClient returns a schema registry client that uses the same credentials as the Kafka client.
func (e *env) registryClient(url string) (*sr.Client, error) {
	c, err := e.ClientConfig()
	if err != nil {
		return nil, err
	}
	if url, err = e.RegistryURL(url); err != nil {
		return nil, err
	}
	urls := cmdline.SplitList(url)
	if len(urls) == 0 {
		if err := e.withAdmin(func(ctx context.Context, a *admin) error {
			urls, err = a.registryURLs(ctx, c.Protocol.TLS())
			return err
		}); err != nil {
			return nil, err
		}
	}
	// A broker takes only a few hundred HTTP connections from one host, and keeps an idle one for minutes. Without IdleConnTimeout,
	// commands that run for long, or many in one process, would hold them all, and the next command would be turned away.
	transport := &http.Transport{TLSClientConfig: cmp.Or(c.TLS, &tls.Config{}), Proxy: http.ProxyFromEnvironment, MaxIdleConnsPerHost: 16,
		IdleConnTimeout: time.Second}
	opts := []sr.ClientOpt{sr.URLs(urls...), sr.UserAgent("barnabas"), sr.HTTPClient(&http.Client{Transport: c.HostRule.Apply(transport), Timeout: e.Timeout})}
	if c.User != "" {
		opts = append(opts, sr.BasicAuth(c.User, c.Password))
	}
	if c.Mechanism != nil && c.Mechanism.Name() == "OAUTHBEARER" {
		opts = append(opts, sr.PreReq(func(r *http.Request) error { return setBearerToken(r, c.Mechanism) }))
	}
	registry, err := sr.NewClient(opts...)
	if err != nil {
		return nil, &session.Failure{What: "cannot use the registry", Cause: err}
	}
	return registry, nil
}

// setBearerToken sets the Authorization header of r to the current access token of the OAUTHBEARER mechanism.
func setBearerToken(r *http.Request, mechanism sasl.Mechanism) error {
	_, first, err := mechanism.Authenticate(r.Context(), r.URL.Host)
	for pair := range strings.SplitSeq(string(first), "\x01") { // RFC 7628
		if header, ok := strings.CutPrefix(pair, "auth="); ok {
			r.Header.Set("Authorization", header)
		}
	}
	return err
}

var errNoRegistry = &session.Failure{What: "the cluster has no schema registry",
	Why: "no broker has barnabas.http.listeners for this client", Advice: "--registry or BARNABAS_REGISTRY names another one."}

// registryURLs returns the URLs of the cluster's own registry, from the settings of the brokers. If the client uses TLS, only
// HTTPS URLs are returned, so that its password is never sent unencrypted.
func (a *admin) registryURLs(ctx context.Context, encrypted bool) (urls []string, err error) {
	const key = "barnabas.http.listeners"
	brokers, err := a.ListBrokers(ctx)
	if err != nil {
		return nil, session.WrapFailure(err, "cannot list brokers")
	}
	for _, b := range brokers {
		settings, err := ops.ReadSettings(ctx, a.AsClient(), kmsg.ConfigResourceTypeBroker, formatNumber(b.NodeID), key)
		if err != nil {
			return nil, errors.Join(&session.Failure{What: "cannot find the registry of the cluster", Advice: "--registry or BARNABAS_REGISTRY names it."}, err)
		}
		for _, l := range cmdline.SplitList(settings[key]) {
			scheme, address, _ := strings.Cut(l, "://")
			host, port, err := net.SplitHostPort(address)
			if err != nil || (encrypted && scheme != "HTTPS") {
				continue
			}
			if at, err := netip.ParseAddr(host); host == "" || (err == nil && at.IsUnspecified()) {
				host = b.Host
			}
			urls = append(urls, strings.ToLower(scheme)+"://"+net.JoinHostPort(host, port))
		}
	}
	if len(urls) == 0 {
		return nil, errNoRegistry
	}
	return urls, nil
}
