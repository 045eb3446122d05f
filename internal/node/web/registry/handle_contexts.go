package registry

import (
	"net/url"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/barnabas-broker/barnabas/acl"
)

const (
	maxSubjectNameBytes = 1000
	maxContextBytes     = 255
)

// contextPrefix holds the optional /contexts/NAME at the start of a request path. Clients include it in the registry's URL.
type contextPrefix struct {
	context string // the context for subjects that do not name one
	isGiven bool
}

type prefixKey struct{}

// cutContextPrefix returns the prefix of an escaped path, and the rest with one slash at its beginning. Of several prefixes the
// last one applies, because a client may add a prefix to a URL that already has one.
func cutContextPrefix(path string) (p contextPrefix, rest string, err error) {
	for {
		path = strings.TrimLeft(path, "/")
		after, ok := strings.CutPrefix(path, "contexts/")
		escaped, rest, _ := strings.Cut(after, "/")
		if !ok || strings.Trim(rest, "/") == "" {
			return p, "/" + path, nil
		}
		label, err := url.PathUnescape(escaped)
		if err == nil {
			p.context, err = parseContext(label)
		}
		if err != nil || label == "" {
			return p, "", invalidContext(escaped)
		}
		p.isGiven, path = true, rest
	}
}

func parseContext(label string) (context string, err error) {
	context, ok := contextFromLabel(label)
	if !ok || !isPrintable(context, maxContextBytes) {
		return "", invalidContext(label)
	}
	return context, nil
}

func invalidContext(label string) *Error {
	return errorf(codeInvalidSubject, "The specified context %.300q is not a valid context", label)
}

// checkSubject returns an error if the subject name is not valid for a client in the given context. If needsName is false,
// it may name a whole context. The part after the context must not itself look like a context, because it would be parsed
// as a different subject when it is read back.
func checkSubject(context, given string, needsName bool) error {
	name := given
	if strings.HasPrefix(given, contextMark) {
		context, name = splitContext(given)
	}
	switch {
	case name == "" && needsName, name != "" && context == globalContext, name == highestID,
		strings.HasPrefix(name, contextMark), strings.HasPrefix(name, anyContext),
		!isPrintable(name, maxSubjectNameBytes), !isPrintable(context, maxContextBytes):
		return errorf(codeInvalidSubject, "The specified subject %.1000q is not a valid subject", given)
	}
	return nil
}

func isPrintable(text string, maxBytes int) bool {
	return len(text) <= maxBytes && utf8.ValidString(text) && !strings.ContainsFunc(text, unicode.IsControl)
}

// subjectFilter returns a filter for the subjects that match the query parameter subjectPrefix. If the request has neither that
// parameter nor a context prefix in its path, the function's argument is used as the subject prefix.
func (c *apiRequest) subjectFilter(otherwise string) func(subject string) bool {
	given := c.query.Get("subjectPrefix")
	if !c.query.Has("subjectPrefix") && !c.within.isGiven {
		given = otherwise
	}
	context, beginning := splitContext(qualifySubject(c.within.context, given))
	rest, inAll := strings.CutPrefix(given, anyContext)
	if inAll {
		beginning = rest
	}
	return func(subject string) bool {
		own, name := splitContext(subject)
		return (inAll || own == context) && strings.HasPrefix(name, beginning)
	}
}

// listContexts responds with the contexts that contain a subject visible to the caller. A caller that may describe the
// cluster gets all contexts.
func (c *apiRequest) listContexts() (any, error) {
	shown, seesAll := map[string]bool{"": true}, c.who.MayQuietly(acl.Describe, acl.Cluster())
	err := c.withFreshState(func(s *State) error {
		for context := range s.contexts {
			shown[context] = shown[context] || (seesAll && s.hasContext(context))
		}
		for subject := range s.subjects {
			context := contextOf(subject)
			shown[context] = shown[context] || mayReadSubject(c.who, subject)
		}
		return nil
	})
	var labels []string
	beginning := "." + strings.TrimPrefix(c.query.Get("contextPrefix"), ".")
	for context, is := range shown {
		if is && strings.HasPrefix(contextLabel(context), beginning) {
			labels = append(labels, contextLabel(context))
		}
	}
	slices.Sort(labels)
	return paginate(c, labels), err
}

func (c *apiRequest) deleteContext() (_ any, err error) {
	if err := authorizeGlobalChange(c.who); err != nil {
		return nil, err
	}
	if c.subject, err = parseContext(c.PathValue("context")); err != nil {
		return nil, err
	}
	return noContent{}, c.administer("delete the context", func(s *State) ([]record, error) { return s.planDeleteContext(c.subject) })
}
