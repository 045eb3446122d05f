package registry

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/activity"
	"github.com/barnabas-broker/barnabas/internal/node/web"
)

// noteFailure reports an error to the table of clients. It leaves out the message, which can quote schemas and other subjects.
func (c *apiRequest) noteFailure(to route, e *Error) {
	f := describeError(to.pattern, e)
	if f.Class == activity.Normal {
		return
	}
	f.Status, f.Denied, f.Variant = e.Status(), e.Denied, c.PathValue("id")+c.PathValue("guid")
	what := "the registry"
	if c.PathValue("subject") != "" {
		what, f.Variant = "a subject", c.subject
		topic, hasTopic := aclTopicOfSubject(c.who, c.subject)
		if hasTopic {
			f.Resource = acl.Topic(topic)
		}
		// Only super users may see a subject without a topic.
		if hasTopic || !c.who.Context.Access.Enabled() {
			what = fmt.Sprintf("subject %.150s", strings.Map(printable, c.subject))
		}
	} else if f.Variant != "" {
		what = fmt.Sprintf("schema %.36s", strings.Map(printable, f.Variant))
	}
	f.Reason = fmt.Sprintf("error %d for %s: %s", e.Code, what, f.Reason)
	web.NoteFailure(c.Request, f)
}

func printable(r rune) rune {
	if r <= ' ' || r > '~' {
		return '?'
	}
	return r
}

// describeError returns the class and the texts of an error.
func describeError(pattern string, e *Error) activity.Failure {
	failure := func(class activity.Class, reason, summary, advice string) activity.Failure {
		return activity.Failure{Class: class, Reason: reason, Summary: summary, Advice: advice}
	}
	switch status := e.Status(); {
	case status == http.StatusNotFound && isLookupOfSerializer(pattern):
		// It is normal to look a schema up before its registration. A serializer that fails asks again for each record.
		return failure(activity.Transient, "it is not registered", "asks for a schema that is not registered",
			"register the schema, or check that the client uses the registry and the subject of the producers")
	case status == http.StatusNotFound, status == http.StatusTooManyRequests:
		return activity.Failure{Class: activity.Normal}
	case status >= http.StatusInternalServerError:
		return failure(activity.Transient, "the registry cannot use its topic", "gets errors of the schema registry",
			"check that the topic of the schemas has a leader, and enough replicas in sync")
	case status == http.StatusForbidden:
		return failure(activity.Mistake, "the permission is denied", "lacks a permission in the schema registry",
			"grant the permission on the topic of the subject, or stop the client")
	case e.Code == codeIncompatible:
		return failure(activity.Mistake, "the schema is incompatible with an earlier version", "registers a schema that is incompatible",
			"make the schema compatible, or change the compatibility level of the subject; the client's error names the fields")
	case e.Code == codeInvalidSchema:
		return failure(activity.Mistake, "the schema is invalid", "sends a schema that is invalid",
			"correct the schema or its references, as the client's error says")
	case e.Code == codeNotPermitted:
		return failure(activity.Mistake, "the mode or a limit does not permit the operation", "may not change the schema registry",
			"check the mode of the subject and of the registry, or set auto.register.schemas=false in the client")
	case strings.HasPrefix(pattern, http.MethodGet): // consoles try parameters that only some registries have
		return failure(activity.Transient, "the request is invalid", "sends invalid requests to the schema registry",
			"correct the request, as the client's error says")
	}
	return failure(activity.Occasional, "the request is invalid", "sends invalid requests to the schema registry",
		"correct the request, as the client's error says")
}

func isLookupOfSerializer(pattern string) bool {
	switch pattern {
	case "POST /subjects/{subject}", "GET /subjects/{subject}/versions/{version}", "GET /schemas/ids/{id}", "GET /schemas/guids/{guid}":
		return true
	}
	return false
}
