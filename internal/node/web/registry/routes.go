package registry

import (
	"net/http"
	"net/url"
	"strconv"
	"strings"
)

// route is one operation of the API.
type route struct {
	pattern    string
	response   func(*apiRequest) (any, error)
	parameters string // the query parameters that it acts on, separated by spaces; see checkQuery
}

const (
	registerPattern = "POST /subjects/{subject}/versions"
	paging          = " offset limit"
	anyParameter    = "*"
)

func routes() []route {
	constant := func(body any) func(*apiRequest) (any, error) {
		return func(*apiRequest) (any, error) { return body, nil }
	}
	return []route{
		{"GET /{$}", constant(struct{}{}), ""},
		{"GET /schemas/types", constant(schemaTypes), ""},
		{"GET /v1/metadata/id", (*apiRequest).getClusterID, ""},
		{"GET /v1/metadata/version", (*apiRequest).getServerVersion, ""},
		{"GET /v1/metadata/deployment", constant(map[string][]string{"attributes": {}}), ""},

		{"GET /contexts", (*apiRequest).listContexts, "contextPrefix" + paging},
		{"DELETE /contexts/{context}", (*apiRequest).deleteContext, ""},

		{"GET /subjects", (*apiRequest).listSubjects, "subjectPrefix deletedOnly" + paging},
		{"POST /subjects/{subject}", (*apiRequest).lookUpVersionBySchema, "referenceFormat"},
		{"DELETE /subjects/{subject}", (*apiRequest).deleteSubject, "permanent"},
		{"GET /subjects/{subject}/metadata", (*apiRequest).getLatestWithMetadata, "key value referenceFormat"},

		{"GET /subjects/{subject}/versions", (*apiRequest).listVersions, "deletedOnly deletedAsNegative" + paging},
		{registerPattern, (*apiRequest).register, ""},
		// A client that lists the versions of an id reads each of them with the parameters of the list.
		// KafkaJS's client fetches a reference with all its fields, so the reference's name arrives as a parameter.
		{"GET /subjects/{subject}/versions/{version}", (*apiRequest).getVersion, "referenceFormat subject name" + paging},
		{"GET /subjects/{subject}/versions/{version}/schema", (*apiRequest).getVersionText, ""},
		{"GET /subjects/{subject}/versions/{version}/referencedby", (*apiRequest).getReferencedBy, paging},
		{"DELETE /subjects/{subject}/versions/{version}", (*apiRequest).deleteVersion, "permanent"},

		{"GET /schemas", (*apiRequest).listSchemas, "subjectPrefix deletedOnly latestOnly aliases ruleType" + paging},
		{"GET /schemas/ids/{id}", (*apiRequest).getSchema, "subject referenceFormat fetchMaxId includeSubjects"},
		{"GET /schemas/ids/{id}/schema", (*apiRequest).getSchemaText, "subject"},
		{"GET /schemas/ids/{id}/subjects", (*apiRequest).getSchemaSubjects, "subject" + paging},
		{"GET /schemas/ids/{id}/versions", (*apiRequest).getSchemaVersions, "subject" + paging},
		{"GET /schemas/guids/{guid}", (*apiRequest).getSchemaByGUID, "referenceFormat"},
		{"GET /schemas/guids/{guid}/ids", (*apiRequest).getIDsByGUID, ""},

		{"POST /compatibility/subjects/{subject}/versions", (*apiRequest).checkCompatibility, ""},
		{"POST /compatibility/subjects/{subject}/versions/{version}", (*apiRequest).checkCompatibility, ""},

		{"GET /config", (*apiRequest).getConfig, "defaultToGlobal"},
		{"PUT /config", (*apiRequest).putConfig, ""},
		{"DELETE /config", (*apiRequest).deleteConfig, ""},
		{"GET /config/{subject}", (*apiRequest).getConfig, "defaultToGlobal"},
		{"PUT /config/{subject}", (*apiRequest).putConfig, ""},
		{"DELETE /config/{subject}", (*apiRequest).deleteConfig, ""},
		{"GET /mode", (*apiRequest).getMode, "defaultToGlobal"},
		{"PUT /mode", (*apiRequest).putMode, "force"},
		{"DELETE /mode", (*apiRequest).deleteMode, "recursive"},
		{"GET /mode/{subject}", (*apiRequest).getMode, "defaultToGlobal"},
		{"PUT /mode/{subject}", (*apiRequest).putMode, "force"},
		{"DELETE /mode/{subject}", (*apiRequest).deleteMode, "recursive"},

		// The newest serializers first ask for the subjects that are associated with a topic. This response means that there are
		// none, whatever the parameters select.
		{"GET /associations/", func(*apiRequest) (any, error) { return nil, errorf(codeNoAssociation, "No association found.") }, anyParameter},
	}
}

// Query parameters, separated by spaces.
const (
	// commonParameters say how schemas are read and shown. Clients set them once for several requests, so every route takes
	// them, and acts on them if it reads or shows a schema.
	commonParameters = "normalize verbose deleted format"
	boolParameters   = "normalize verbose deleted deletedOnly deletedAsNegative latestOnly aliases permanent force recursive " +
		"defaultToGlobal fetchMaxId includeSubjects"
	listParameters = "key value" // may be repeated
)

func hasWord(words, word string) bool {
	for w := range strings.FieldsSeq(words) {
		if w == word {
			return true
		}
	}
	return false
}

// checkQuery returns the parameters of a request. It rejects by name a parameter that the route would ignore, and a value that
// it would misread. A parameter that is empty or false asks for nothing, and passes.
func (r route) checkQuery(text string) (url.Values, error) {
	query, err := url.ParseQuery(text)
	if err != nil {
		return nil, errorf(http.StatusBadRequest, "The query cannot be read: %.200s", err)
	}
	for python, name := range map[string]string{"deleted_only": "deletedOnly", "reference_format": "referenceFormat"} {
		if query.Has(python) {
			query[name] = append(query[name], query[python]...)
			query.Del(python)
		}
	}
	for name, values := range query {
		isBool := hasWord(boolParameters, name)
		isTaken := r.parameters == anyParameter || hasWord(r.parameters, name) || hasWord(commonParameters, name)
		for _, value := range values {
			_, notNumber := strconv.Atoi(value)
			switch {
			case value != values[0] && !hasWord(listParameters, name) && r.parameters != anyParameter:
				return nil, errorf(codeUnprocessable, "The parameter %.100q has several values", name)
			case value == "", isBool && strings.EqualFold(value, "false"):
			case !isTaken:
				return nil, errorf(codeUnprocessable, "This registry does not support the parameter %.100q in %s", name, r.pattern)
			case isBool && !strings.EqualFold(value, "true"),
				hasWord(paging, name) && notNumber != nil,
				name == "referenceFormat" && value != "qualified":
				return nil, errorf(codeUnprocessable, "The parameter %q cannot have the value %.100q", name, value)
			}
		}
	}
	return query, nil
}

func (c *apiRequest) getClusterID() (any, error) {
	clusters := map[string]string{"kafka-cluster": c.who.Context.Image().ClusterID(), "schema-registry-cluster": "schema-registry"}
	return map[string]any{"id": "", "scope": map[string]any{"path": []string{}, "clusters": clusters}}, nil
}

func (c *apiRequest) getServerVersion() (any, error) {
	return map[string]string{"version": c.h.version, "commitId": ""}, nil
}
