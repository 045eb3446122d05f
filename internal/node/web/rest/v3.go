package rest

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/node/web"
)

// routesV3 returns the endpoints of v3 by route; see [routesV2]. Each kind of resource has one [lister], which serves its lists
// and its single resources.
func routesV3() map[string]endpoint {
	const (
		cluster   = " /v3/clusters/{cluster}"
		topic     = cluster + "/topics/{topic}"
		partition = topic + "/partitions/{partition}"
		broker    = cluster + "/brokers/{broker}"
		group     = cluster + "/consumer-groups/{group}"
		consumer  = group + "/consumers/{consumer}"
		aclFilter = "?resource_type&resource_name&pattern_type&principal&host&operation&permission"
	)
	routes := map[string]endpoint{
		"GET /v3/clusters": listOf(clustersV3),
		"GET" + cluster:    oneOf(clustersV3),

		"GET" + cluster + "/brokers":           listOf(brokersV3),
		"GET" + broker:                         oneOf(brokersV3),
		"GET" + broker + "/partition-replicas": listOf(replicasV3),
		"GET" + cluster + "/brokers/-/configs": listOf(brokerConfigs.lister()),

		"GET" + cluster + "/topics?includeAuthorizedOperations": listOf(topicsV3),
		"GET" + topic + "?include_authorized_operations":        oneOf(topicsV3),
		"POST" + cluster + "/topics":                            withAdmin(query.createTopicV3),
		"PATCH" + topic:                                         withAdmin(query.addPartitionsV3),
		"DELETE" + topic:                                        withAdmin(query.deleteTopicV3),
		"POST" + topic + "/records":                             {(*apiRequest).produceV3},
		"GET" + cluster + "/topics/-/configs":                   listOf(topicConfigs.lister()),

		"GET" + topic + "/partitions":                           listOf(partitionsV3),
		"GET" + partition:                                       oneOf(partitionsV3),
		"GET" + partition + "/offset?offset_type":               oneOf(offsetsV3),
		"GET" + partition + "/replicas":                         listOf(replicasV3),
		"GET" + partition + "/replicas/{broker}":                oneOf(replicasV3),
		"GET" + partition + "/reassignment":                     oneOf(reassignmentsV3),
		"GET" + topic + "/partitions/-/reassignment":            listOf(reassignmentsV3),
		"GET" + cluster + "/topics/-/partitions/-/reassignment": listOf(reassignmentsV3),

		"GET" + cluster + "/consumer-groups": listOf(groupsV3),
		"GET" + group:                        oneOf(groupsV3),
		"GET" + group + "/consumers":         listOf(consumersV3),
		"GET" + consumer:                     oneOf(consumersV3),
		"GET" + consumer + "/assignments":    listOf(assignmentsV3),
		"GET" + consumer + "/assignments/{topic}/partitions/{partition}": oneOf(assignmentsV3),
		"GET" + group + "/lags":                                listOf(lagsV3),
		"GET" + group + "/lags/{topic}/partitions/{partition}": oneOf(lagsV3),
		"GET" + group + "/lag-summary":                         oneOf(lagSummaryV3),

		"GET" + cluster + "/acls" + aclFilter:    listOf(aclsV3),
		"DELETE" + cluster + "/acls" + aclFilter: withAdmin(query.deleteACLsV3),
		"POST" + cluster + "/acls":               withAdmin(query.createACLV3),
		"POST" + cluster + "/acls:batch":         withAdmin(query.createACLsV3),
	}
	for path, scope := range map[string]configScope{topic + "/configs": topicConfigs,
		broker + "/configs": brokerConfigs, cluster + "/broker-configs": clusterConfigs} {
		routes["GET"+path] = listOf(scope.lister())
		routes["GET"+path+"/{name}"] = oneOf(scope.lister())
		routes["PUT"+path+"/{name}"] = withAdmin(scope.set)
		routes["DELETE"+path+"/{name}"] = withAdmin(scope.reset)
		routes["POST"+path+":alter"] = withAdmin(scope.alterMany)
	}
	return routes
}

// fields are the fields of a resource in JSON.
type fields map[string]any

// link is the value of a field that points to another resource: its path below the cluster.
type link string

// lister finds the resources of one kind that the caller may see. It uses the values in the path to ask for less, and a value that
// the route lacks means all. It passes each resource to emit, with its path below the cluster.
type lister struct {
	kind string
	find func(q query, emit func(path string, f fields)) error
}

// query is a request, with an admin client that has the caller's permissions.
type query struct {
	*apiRequest
	ctx   context.Context
	admin *ops.Admin
}

// withAdmin is [withBody] for a handler that needs an admin client. T is noBody if the request has no fields.
func withAdmin[T, R any](response func(query, T) (R, error)) endpoint {
	return withBody(func(c *apiRequest, body T) (any, error) {
		return withAdminClient(c, func(ctx context.Context, a *ops.Admin) (R, error) { return response(query{c, ctx, a}, body) })
	})
}

// listOf returns an endpoint for all that a lister finds. A list can be long, so each resource is written when it is found. After
// an error in the middle, the JSON lacks its end.
func listOf(l lister) endpoint {
	return withAdmin(func(q query, _ noBody) (any, error) {
		links, e, count := q.newLinker(), json.NewEncoder(q.w), 0
		e.SetEscapeHTML(false)
		begin := func() {
			self, _ := json.Marshal(links.base + q.URL.RequestURI())
			q.w.Header().Set("Content-Type", "application/json")
			_, _ = io.WriteString(q.w, `{"kind":"`+l.kind+`List","metadata":{"self":`+string(self)+`,"next":null},"data":[`)
		}
		err := l.find(q, func(path string, f fields) {
			count++
			if count == 1 {
				begin()
			} else {
				_, _ = io.WriteString(q.w, ",")
			}
			_ = e.Encode(links.resource(l.kind, path, f)) // the client may have gone
		})
		if count == 0 && err != nil {
			return nil, err
		}
		if count == 0 {
			begin()
		}
		if err == nil {
			_, _ = io.WriteString(q.w, "]}\n")
		}
		return responded, nil
	})
}

// oneOf returns an endpoint for the resource of a lister that has the path of the request.
func oneOf(l lister) endpoint {
	return withAdmin(func(q query, _ noBody) (found any, err error) {
		var segments []any
		for _, escaped := range strings.Split(q.URL.EscapedPath(), "/")[4:] { // those after /v3/clusters/ID
			segment, _ := url.PathUnescape(escaped)
			segments = append(segments, segment)
		}
		wanted := pathOf(segments...)
		err = l.find(q, func(path string, f fields) {
			if path == wanted {
				found = q.newLinker().resource(l.kind, path, f)
			}
		})
		if err == nil && found == nil {
			err = errorf(http.StatusNotFound, "%s %.500s cannot be found.", strings.TrimPrefix(l.kind, "Kafka"), wanted)
		}
		return found, err
	})
}

// linker completes resources for the response to one request.
type linker struct {
	base    string // the URL of the listener
	cluster string // the id
}

func (c *apiRequest) newLinker() linker {
	base, _ := web.BaseURL(c.Request)
	return linker{base.String(), c.who.Context.Image().ClusterID()}
}

func (l linker) url(path string) string { return l.base + pathOf("v3", "clusters", l.cluster) + path }

// resource adds what every resource has to its fields, and turns its links into URLs.
func (l linker) resource(kind, path string, f fields) fields {
	for name, value := range f {
		if to, ok := value.(link); ok {
			f[name] = fields{"related": l.url(string(to))}
		}
	}
	metadata := fields{"self": l.url(path)}
	if !strings.Contains(path, "?") { // an ACL has no name
		metadata["resource_name"] = resourceName(l.cluster, path)
	}
	f["kind"], f["metadata"], f["cluster_id"] = kind, metadata, l.cluster
	return f
}

// resourceName returns Confluent's name for the resource at a path: crn:///kafka=ID/topic=a/partition=0 for /topics/a/partitions/0.
func resourceName(cluster, path string) string {
	name := "crn:///kafka=" + cluster
	for segments := strings.Split(path, "/")[1:]; len(segments) > 0; segments = segments[2:] {
		if len(segments) == 1 {
			return name + "/" + segments[0]
		}
		name += "/" + strings.TrimSuffix(segments[0], "s") + "=" + segments[1]
	}
	return name
}

// checkPathClusterID returns an error if the path names another cluster.
func (c *apiRequest) checkPathClusterID() error {
	if id := c.PathValue("cluster"); id != "" && id != c.who.Context.Image().ClusterID() {
		return errorf(http.StatusNotFound, "Cluster %.100s cannot be found.", id)
	}
	return nil
}

// nullIfEmpty returns a value for a field that is null if the text is empty.
func nullIfEmpty(text string) any {
	if text == "" {
		return nil
	}
	return text
}
