package rest

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/activity"
	"github.com/barnabas-broker/barnabas/internal/node/web"
)

// noteFailure reports an error of this API to the table of clients. The broker that sends a Kafka error has already reported that. It
// leaves out the message, which can quote a record.
func (c *apiRequest) noteFailure(err error) {
	e, isOwn := errors.AsType[*Error](err)
	if !isOwn {
		return
	}
	f := describeError(c.Method, e)
	f.Status, f.Reason = e.Status(), fmt.Sprintf("error %d: %s", e.Code, f.Reason)
	switch topic, group := c.PathValue("topic"), c.PathValue("group"); {
	case e.Denied != nil:
		f.Resource, f.Denied = e.Denied.Resource, e.Denied
	case topic != "":
		f.Resource = acl.Topic(topic)
	case group != "":
		f.Resource = acl.Group(group)
	}
	web.NoteFailure(c.Request, f)
}

// describeError returns the class and the texts of an error.
func describeError(method string, e *Error) activity.Failure {
	failure := func(class activity.Class, reason, summary, advice string) activity.Failure {
		return activity.Failure{Class: class, Reason: reason, Summary: summary, Advice: advice}
	}
	const asErrorSays = "correct the request, as the client's error says"
	switch status := e.Status(); {
	case e.Code == codeInstanceNotFound && method != http.MethodDelete:
		// A client that polls seldom gets it once for each instance, and then creates a new one.
		return failure(activity.Transient, "the consumer instance does not exist at this broker", "uses a REST consumer that does not exist",
			"send all requests of a consumer to its base_uri, and create the instance again after it has expired")
	case e.Code == codePartitionNotFound && method == http.MethodPost:
		return failure(activity.Mistake, "the partition does not exist", "writes to a partition that does not exist",
			"correct the partition in the client, or add partitions")
	case status == http.StatusNotFound, status == http.StatusTooManyRequests, e.Code == codeInstanceExists, e.Code == codeTopicExists:
		return activity.Failure{Class: activity.Normal}
	case status >= http.StatusInternalServerError:
		return failure(activity.Transient, "the request cannot be served now", "gets errors of the REST API",
			"look for the cause in the client's error, and in the broker's log")
	case status == http.StatusForbidden:
		return failure(activity.Mistake, "the permission is denied", "lacks a permission in the REST API",
			"grant the permission that the client's error names, or stop the client")
	case status == http.StatusUnsupportedMediaType, status == http.StatusNotAcceptable:
		return failure(activity.Mistake, "Content-Type or Accept does not fit the request", "sends a wrong media type to the REST API",
			"set the media type that the client's error names")
	case e.Code >= codeNoKeySchema && e.Code <= codeSchemaNotFound:
		return failure(activity.Mistake, "a schema is missing or invalid, or the data do not fit it", "sends records that do not fit a schema",
			asErrorSays)
	}
	return failure(activity.Occasional, "the request is invalid", "sends invalid requests to the REST API", asErrorSays)
}
