package rest

import (
	"cmp"
	"net/http"
	"net/url"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// aclV3 is an ACL in a request.
type aclV3 struct {
	ResourceType string `json:"resource_type" required:"true"`
	ResourceName string `json:"resource_name" required:"true"`
	PatternType  string `json:"pattern_type" required:"true"`
	Principal    string `json:"principal" required:"true"`
	Host         string `json:"host" required:"true"`
	Operation    string `json:"operation" required:"true"`
	Permission   string `json:"permission" required:"true"`
}

// parse converts the names of the enumerations, and rejects those that are missing or unknown.
func (a aclV3) parse() (b acl.Binding, err error) {
	b = acl.Binding{ResourceName: a.ResourceName, Principal: a.Principal, Host: a.Host}
	b.ResourceType, b.PatternType = acl.ParseResourceType(a.ResourceType), acl.ParsePatternType(a.PatternType)
	b.Operation, b.Permission = acl.ParseOperation(a.Operation), acl.ParsePermission(a.Permission)
	check := func(name, text string, isUnknown bool) error {
		if isUnknown {
			return errorf(http.StatusBadRequest, "The %s %.100q is missing or not known", name, text)
		}
		return nil
	}
	return b, cmp.Or(
		check("resource_type", a.ResourceType, b.ResourceType == acl.UnknownResource),
		check("pattern_type", a.PatternType, b.PatternType == acl.UnknownPattern),
		check("operation", a.Operation, b.Operation == acl.UnknownOperation),
		check("permission", a.Permission, b.Permission == acl.UnknownPermission))
}

// aclFilter builds an ACL filter from the query parameters. If resource_name, principal or host is absent, it matches everything. If
// resource_type, pattern_type, operation or permission is absent, the argument missing is used as its value. If missing is empty, these
// four parameters are required.
func (q query) aclFilter(missing string) (acl.Filter, error) {
	get := func(name string) string { return cmp.Or(q.query.Get(name), missing) }
	optional := func(name string) *string {
		if !q.query.Has(name) {
			return nil
		}
		return new(q.query.Get(name))
	}
	b, err := aclV3{ResourceType: get("resource_type"), PatternType: get("pattern_type"), Operation: get("operation"), Permission: get("permission")}.parse()
	return acl.Filter{ResourceType: b.ResourceType, PatternType: b.PatternType, Operation: b.Operation, Permission: b.Permission,
		ResourceName: optional("resource_name"), Principal: optional("principal"), Host: optional("host")}, err
}

// aclFields returns the fields of an ACL. Its path has the filter that matches only this ACL.
func aclFields(b acl.Binding) (path string, f fields) {
	f = fields{
		"resource_type": b.ResourceType.String(),
		"resource_name": b.ResourceName,
		"pattern_type":  b.PatternType.String(),
		"principal":     b.Principal,
		"host":          b.Host,
		"operation":     b.Operation.String(),
		"permission":    b.Permission.String(),
	}
	filter := url.Values{}
	for name, value := range f {
		filter.Set(name, value.(string))
	}
	return "/acls?" + filter.Encode(), f
}

var aclsV3 = lister{"KafkaAcl", func(q query, emit func(string, fields)) error {
	filter, err := q.aclFilter("ANY")
	if err != nil {
		return err
	}
	found, err := q.admin.DescribeACLs(q.ctx, &filter)
	for _, b := range found {
		emit(aclFields(b))
	}
	return err
}}

func (q query) deleteACLsV3(noBody) (any, error) {
	filter, err := q.aclFilter("")
	if err != nil {
		return nil, err
	}
	deleted, errs := ops.DeleteACLs(q.ctx, q.admin.AsClient(), []acl.Filter{filter})
	links, data := q.newLinker(), []fields{}
	for _, b := range deleted {
		path, f := aclFields(b)
		data = append(data, links.resource(aclsV3.kind, path, f))
	}
	return fields{"data": data}, errs[0]
}

func (q query) createACLV3(req aclV3) (any, error) {
	_, err := q.createACLsV3(aclListV3{[]aclV3{req}})
	b, _ := req.parse()
	path, _ := aclFields(b)
	return createdResponse{location: q.newLinker().url(path)}, err
}

type aclListV3 struct {
	Data []aclV3 `json:"data" required:"true"`
}

func (q query) createACLsV3(req aclListV3) (any, error) {
	var bindings []acl.Binding
	for _, a := range req.Data {
		b, err := a.parse()
		if err != nil {
			return nil, err
		}
		// Validate all ACLs before any is sent. The broker would reject only the invalid ACL, and create the others.
		if err := b.Validate(); err != nil {
			return nil, errorf(http.StatusBadRequest, "The ACL is not valid: %.500v", err)
		}
		bindings = append(bindings, b)
	}
	return noContent{}, ops.JoinErrors(ops.CreateACLs(q.ctx, q.admin.AsClient(), bindings))
}
