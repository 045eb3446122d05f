package apply

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode"

	"go.yaml.in/yaml/v3"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/adminapi/statsapi"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

const suggestionHead = `# The ACLs that clients have lacked in the dry run, since %s.
# Any client can cause a denial, so review each entry. If an application generates its names, as Kafka Streams and
# Kafka Connect do, give it a preset or a prefix instead.
`

// Suggest returns a file with the ACLs that allow the denials of a dry run. Each ACL is for one principal that has logged in, and for
// one literal name. Every other denial becomes a comment.
func Suggest(run *ops.DryRun) ([]byte, error) {
	allowed := map[acl.Binding]bool{}
	writers := map[string]bool{}
	var others []statsapi.DryRunDenial
	for _, d := range run.Denials {
		b := acl.Binding{ResourceType: d.Resource.Type, ResourceName: d.Resource.Name, PatternType: acl.Literal, Principal: d.Principal,
			Host: acl.Wildcard, Operation: d.Operation, Permission: acl.Allow}
		if d.Advice = cmp.Or(d.Advice, whyNotSuggested(b)); d.Advice != "" {
			others = append(others, d)
			continue
		}
		allowed[b] = true
		writers[b.Principal] = writers[b.Principal] || (b.Operation == acl.Write && b.ResourceType == acl.TopicResource)
	}
	maps.DeleteFunc(allowed, func(b acl.Binding, _ bool) bool {
		isAllowed := func(op acl.Operation) bool {
			other := b
			other.Operation = op
			return allowed[other]
		}
		return b.Operation == acl.Describe && slices.ContainsFunc([]acl.Operation{acl.Read, acl.Write, acl.Delete, acl.Alter}, isAllowed)
	})
	// Write on any topic also lets a producer get its id.
	others = slices.DeleteFunc(others, func(d statsapi.DryRunDenial) bool { return d.Operation == acl.IdempotentWrite && writers[d.Principal] })

	var text bytes.Buffer
	fmt.Fprintf(&text, suggestionHead, run.Since.UTC().Format(time.RFC3339))
	if len(others) > 0 {
		text.WriteString("#\n# This file does not allow:\n")
	}
	for _, d := range others {
		// The clients have chosen the names. %+q keeps a line break in one from ending the comment.
		who := fmt.Sprintf("%+q", d.Principal)
		if d.Host.IsValid() {
			who += " at " + d.Host.String()
		}
		fmt.Fprintf(&text, "# - %s, %s on %s %+q, last at %s: %s\n", who, d.Operation.Name(), d.Resource.Type.Name(), d.Resource.Name,
			d.Last.UTC().Format(time.RFC3339), strings.Join(strings.FieldsFunc(d.Advice, isUnprintable), " "))
	}
	if len(allowed) == 0 {
		text.WriteString("acls: []\n")
		return text.Bytes(), nil
	}
	encoder := yaml.NewEncoder(&text)
	encoder.SetIndent(2)
	encodeErr := encoder.Encode(document{ACLs: exportACLs(&State{ACLs: allowed})})
	closeErr := encoder.Close()
	return text.Bytes(), cmp.Or(encodeErr, closeErr)
}

func isUnprintable(r rune) bool { return !unicode.IsPrint(r) }

// whyNotSuggested returns why an ACL must not be in a file that an operator may apply after a glance, or "" if it may.
func whyNotSuggested(b acl.Binding) string {
	isOfApplications := slices.Contains([]acl.ResourceType{acl.TopicResource, acl.GroupResource, acl.TransactionalIDResource}, b.ResourceType)
	switch {
	case b.Principal == auth.Anonymous.String():
		return "give the client a login"
	case strings.HasSuffix(b.ResourceName, "*"), strings.HasSuffix(b.Principal, "*"):
		return "in a file, a * at the end of a name stands for other names too"
	case !isOfApplications: // for example, CreateTokens on a user is enough to log in as that user
		return "grant this only to an administrator"
	case strings.ContainsFunc(b.Principal+b.ResourceName, isUnprintable):
		return "the name has characters that a review would miss"
	}
	r := newReader("")
	r.addACLEntry(&exportACLs(&State{ACLs: map[acl.Binding]bool{b: true}})[0])
	if len(r.problems) > 0 || b.ResourceName == "" || ops.ResourceMistake(&b) != "" {
		return "no ACL can have this name"
	}
	return ""
}
