package rest

import (
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// endpoint handles the requests of one route. [withBody] and [withoutBody] make one that checks the body first. Only the
// endpoints for records read the body themselves.
type endpoint struct {
	response func(*apiRequest) (any, error)
}

// withBody returns an endpoint whose body is JSON with the fields of T; see [requestReader].
func withBody[T any](response func(*apiRequest, T) (any, error)) endpoint {
	return endpoint{func(c *apiRequest) (any, error) {
		var body T
		if err := c.decodeBody(&body); err != nil {
			return nil, err
		}
		return response(c, body)
	}}
}

// noBody is the body of a request without fields.
type noBody struct{}

// withoutBody returns an endpoint that rejects a body with any field.
func withoutBody(response func(*apiRequest) (any, error)) endpoint {
	return withBody(func(c *apiRequest, _ noBody) (any, error) { return response(c) })
}

// routesV2 returns the endpoints of v2 by route. A route is a pattern of [http.ServeMux], followed by the names of its query
// parameters as in "?a&b". Other parameters are rejected.
func routesV2() map[string]endpoint {
	const instance = " /consumers/{group}/instances/{instance}"
	return map[string]endpoint{
		"GET /brokers": withAdmin(query.brokersV2),
		"GET /topics":  withAdmin(query.topicsV2),

		"GET /topics/{topic}":                                withAdmin(query.topicWithConfigs),
		"POST /topics/{topic}":                               {(*apiRequest).produce},
		"GET /topics/{topic}/partitions":                     withAdmin(query.partitionsV2),
		"GET /topics/{topic}/partitions/{partition}":         withAdmin(query.partition),
		"POST /topics/{topic}/partitions/{partition}":        {(*apiRequest).produce},
		"GET /topics/{topic}/partitions/{partition}/offsets": withAdmin(query.partitionOffsets),

		"POST /consumers/{group}":                       withBody((*apiRequest).createConsumer),
		"DELETE" + instance:                             withoutBody((*apiRequest).deleteConsumer),
		"GET" + instance + "/subscription":              withoutBody((*apiRequest).subscription),
		"POST" + instance + "/subscription":             withBody((*apiRequest).subscribe),
		"DELETE" + instance + "/subscription":           withoutBody((*apiRequest).unsubscribe),
		"GET" + instance + "/assignments":               withoutBody((*apiRequest).assignments),
		"POST" + instance + "/assignments":              withBody((*apiRequest).assignPartitions),
		"POST" + instance + "/positions":                withBody((*apiRequest).seek),
		"POST" + instance + "/positions/beginning":      withBody((*apiRequest).seekToBeginning),
		"POST" + instance + "/positions/end":            withBody((*apiRequest).seekToEnd),
		"GET" + instance + "/records?timeout&max_bytes": withoutBody((*apiRequest).pollRecords),
		"GET" + instance + "/offsets":                   withBody((*apiRequest).committedOffsets),
		"POST" + instance + "/offsets?async":            withBody((*apiRequest).commitOffsets),
	}
}

// parseQuery returns the parameters of a query. Each must be one of the known ones, and have one value that is not empty.
func parseQuery(text string, known []string) (url.Values, error) {
	if text == "" {
		return nil, nil
	}
	query, err := url.ParseQuery(text)
	if err != nil {
		return nil, errorf(http.StatusBadRequest, "The query cannot be read: %.200v", err)
	}
	for _, name := range slices.Sorted(maps.Keys(query)) {
		switch values := query[name]; {
		case len(known) == 0:
			return nil, errorf(http.StatusBadRequest, "The parameter %.200s is not supported: this request has no parameters", name)
		case !slices.Contains(known, name):
			return nil, errorf(http.StatusBadRequest, "The parameter %.200s is not supported: the parameters here are %s", name, strings.Join(known, ", "))
		case len(values) > 1 || values[0] == "":
			return nil, errorf(http.StatusBadRequest, "The parameter %s must have one value", name)
		}
	}
	return query, nil
}

// boolParameter returns the value of a query parameter, false if it is missing.
func (c *apiRequest) boolParameter(name string) (bool, error) {
	text := strings.ToLower(c.query.Get(name))
	if text != "" && text != "true" && text != "false" {
		return false, errorf(http.StatusBadRequest, "The parameter %s must be true or false", name)
	}
	return text == "true", nil
}
