package console

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/twmb/franz-go/pkg/sr"
)

const (
	subjectsOnPage = 50
	versionsOnPage = 100 // the newest versions of a subject that its page links to
)

// subjectRow is one version of a subject of the schema registry.
type subjectRow struct {
	Subject     string
	Version, ID int
	Type        string
}

func subjectRowOf(subject string, s *sr.SubjectSchema) subjectRow {
	return subjectRow{Subject: subject, Version: s.Version, ID: s.ID, Type: schemaNames[s.Type]}
}

// Topic returns the topic that the subject is named after, or "".
func (s subjectRow) Topic() string {
	for _, suffix := range []string{"-key", "-value"} {
		if topic, ok := strings.CutSuffix(s.Subject, suffix); ok && !strings.HasPrefix(topic, ":") {
			return topic
		}
	}
	return ""
}

// newestSchemas returns the newest version of those subjects that exist. A registry that does not respond takes only a part of
// the page's time.
func (v *pageRequest) newestSchemas(subjects ...string) (rows []subjectRow, err error) {
	ctx, cancel := context.WithTimeout(v.ctx, registryTimeout)
	defer cancel()
	for _, subject := range subjects {
		switch s, err := v.registry.SchemaByVersion(ctx, subject, -1); {
		case err == nil:
			rows = append(rows, subjectRowOf(subject, &s))
		case ops.RegistryStatus(err) != http.StatusNotFound:
			return rows, fmt.Errorf("the schema of %s is not known: %w", subject, err)
		}
	}
	return rows, nil
}

// subjectsPage is one page of the list of subjects.
type subjectsPage struct {
	Find       string
	Total      int
	Skip, Next int // see pageOf
	Rows       []subjectRow
	Failure    *displayedError
}

func (v *pageRequest) subjectsPage() error {
	all, err := v.registry.Subjects(v.ctx)
	if err != nil {
		return err
	}
	p := &subjectsPage{Find: v.trimmedFormValue("find")}
	all = keepMatches(all, p.Find, func(subject string) string { return subject })
	slices.Sort(all)
	p.Total = len(all)
	p.Skip, _ = strconv.Atoi(v.trimmedFormValue("skip"))
	all, p.Next = pageOf(all, p.Skip, subjectsOnPage)
	p.Rows, err = v.newestSchemas(all...)
	p.Failure = v.toDisplayedError(err)
	return v.showPage("schemas", "Schemas", "schemas", p)
}

// subjectPage shows one version of a subject.
type subjectPage struct {
	subjectRow
	Versions      []int // newest first
	Earlier       int   // the version before this one; 0 if there is none
	Compatibility string
	Text          displayedData
	References    []sr.SchemaReference
	Command       suggest.Line
}

func (v *pageRequest) subjectPage() error {
	subject, version := v.r.FormValue("subject"), -1
	if subject == "" {
		return inputError("the URL does not specify a subject")
	}
	if text := v.trimmedFormValue("version"); text != "" {
		if version, _ = strconv.Atoi(text); version < 1 {
			return inputError(fmt.Sprintf("%q is not a version", text))
		}
	}
	s, err := v.registry.SchemaByVersion(v.ctx, subject, version)
	if err != nil {
		return err
	}
	p := &subjectPage{subjectRow: subjectRowOf(subject, &s), Text: formatForDisplay([]byte(s.Schema.Schema), shownOfValue, true), References: s.References,
		Command: suggest.Command("barnabas schema show %s:%d", subject, s.Version)}
	if p.Versions, err = v.registry.SubjectVersions(v.ctx, subject); err != nil {
		return err
	}
	if at := slices.Index(p.Versions, s.Version); at > 0 {
		p.Earlier = p.Versions[at-1]
	}
	slices.Reverse(p.Versions)
	p.Versions = p.Versions[:min(len(p.Versions), versionsOnPage)]
	for _, c := range v.registry.Compatibility(sr.WithParams(v.ctx, sr.DefaultToGlobal), subject) {
		if c.Err == nil {
			p.Compatibility = c.Level.String()
		}
	}
	return v.showPage("schema", "Schema "+escapeUnprintable(subject), "schemas", p)
}
