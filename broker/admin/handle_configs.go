package admin

import (
	"slices"
	"strconv"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// aclResourceForConfig returns the ACL resource that protects a resource of the config APIs. It reports false for an unknown
// type.
func aclResourceForConfig(t metadata.ResourceType, name string) (acl.Resource, bool) {
	switch t {
	case metadata.TopicResource:
		return acl.Topic(name), true
	case metadata.BrokerResource, metadata.BrokerLoggerResource, metadata.ClientMetricsResource:
		return acl.Cluster(), true
	case metadata.GroupResource:
		return acl.Group(name), true
	}
	return acl.Resource{}, false
}

// HandleDescribeConfigs serves API key 32, v0-v4 (KIP-133, KIP-226, KIP-569). Needs DescribeConfigs on each resource.
func (h *Handlers) HandleDescribeConfigs(r *network.Request) {
	req := r.Msg.(*kmsg.DescribeConfigsRequest)
	resp := kmsg.NewPtrDescribeConfigsResponse()
	image := h.Image()
	if slices.ContainsFunc(req.Resources, func(asked kmsg.DescribeConfigsRequestResource) bool {
		_, ok := aclResourceForConfig(metadata.ResourceType(asked.ResourceType), asked.ResourceName)
		return !ok
	}) {
		// A resource of an unknown type fails the whole request.
		for _, asked := range req.Resources {
			out := kmsg.NewDescribeConfigsResponseResource()
			out.ResourceType, out.ResourceName = asked.ResourceType, asked.ResourceName
			out.ErrorCode, out.ErrorMessage = request.Explain(protocol.ErrInvalidRequest)
			resp.Resources = append(resp.Resources, out)
		}
		r.Reply(resp)
		return
	}
	resp.SetVersion(r.Version)
	w := request.BeginElements(r, resp.IsFlexible(), len(req.Resources))
	for _, asked := range req.Resources {
		out := kmsg.NewDescribeConfigsResponseResource()
		out.ResourceType, out.ResourceName = asked.ResourceType, asked.ResourceName
		err := network.ErrRepeated
		if !r.Charge(0) {
			err = network.ErrResponseTooLarge
		} else if !r.Rejects(resourceDedupKeyOf(asked)) {
			out.Configs, err = h.describeConfig(r, image, metadata.ResourceType(asked.ResourceType), asked.ResourceName, asked.ConfigNames)
		}
		out.ErrorCode, out.ErrorMessage = request.Explain(err)
		if err == nil || (request.MessageOf(err) == nil && request.CodeOf(err) == protocol.ErrUnknownTopicOrPartition) {
			out.ErrorMessage = new(string)
		}
		for i := range out.Configs {
			e := &out.Configs[i]
			e.IsDefault = e.Source == kmsg.ConfigSourceDefaultConfig
			if !req.IncludeSynonyms {
				e.ConfigSynonyms = nil
			}
			if !req.IncludeDocumentation {
				e.Documentation = nil
			}
		}
		resp.Resources = append(resp.Resources[:0], out)
		w.Add(resp)
	}
	w.Reply()
}

// resourceDedupKey identifies a resource in a request, so that repetitions can be detected. resourceDedupKeyOf treats all
// broker ids as the same resource, because a broker only describes its own settings.
type resourceDedupKey struct {
	kind kmsg.ConfigResourceType
	name string
}

func resourceDedupKeyOf(asked kmsg.DescribeConfigsRequestResource) resourceDedupKey {
	d := resourceDedupKey{asked.ResourceType, asked.ResourceName}
	if t := metadata.ResourceType(d.kind); (t == metadata.BrokerResource || t == metadata.BrokerLoggerResource) && d.name != "" {
		d.name = "0"
	}
	return d
}

func (h *Handlers) describeConfig(r *network.Request, image *metadata.Image, t metadata.ResourceType, name string, keys []string) ([]config.Entry, error) {
	resource, ok := aclResourceForConfig(t, name)
	if !ok {
		return nil, protocol.Errorf(protocol.ErrInvalidRequest, "Unsupported resource type: %d", t)
	}
	if !h.Authorize(r, acl.DescribeConfigs, resource) {
		return nil, resource.Type.Denied()
	}
	c := h.Config()
	switch t {
	case metadata.TopicResource:
		if metadata.InvalidTopicName(name) != "" {
			return nil, protocol.Errorf(protocol.ErrInvalidTopicException, "Topic name is invalid: %s", name)
		}
		if image.Topic(name) == nil {
			return nil, protocol.ErrUnknownTopicOrPartition
		}
		entries := h.describeTopic(image, image.Topic(name), image.Config(t, name), keys)
		entries = h.withDefaultMinISR(entries, image.HasDefaultMinISR(image.Topic(name)))
		return h.withDefaultBehindMinISR(entries, image.Topic(name)), nil
	case metadata.BrokerResource:
		if name == "" {
			return append(c.DescribeBrokerDefault(keys), describeAuditHeads(image, keys)...), nil
		}
		if err := h.checkIsThisBroker(name); err != nil {
			return nil, err
		}
		return append(h.withDefaultsOfNewTopics(image, c.DescribeBroker(keys)), h.opts.Reports(r, keys)...), nil
	case metadata.BrokerLoggerResource:
		if name == "" {
			return nil, protocol.Errorf(protocol.ErrInvalidRequest, "Broker id must not be empty")
		}
		if err := h.checkIsThisBroker(name); err != nil {
			return nil, withoutEmptyNameHint(err)
		}
		return h.describeLoggers(keys), nil
	case metadata.ClientMetricsResource:
		if name == "" {
			return nil, protocol.Errorf(protocol.ErrInvalidRequest, "Client metrics subscription name must not be empty")
		}
		return config.DescribeClientMetrics(image.Config(t, name), keys), nil
	default:
		if name == "" {
			return nil, protocol.Errorf(protocol.ErrInvalidRequest, "Group name must not be empty")
		}
		return c.DescribeGroup(image.Config(t, name), keys), nil
	}
}

// checkIsThisBroker returns an error if a name is not the id of this broker.
func (h *Handlers) checkIsThisBroker(name string) error {
	id, err := strconv.ParseInt(name, 10, 32)
	if err != nil {
		return protocol.Errorf(protocol.ErrInvalidRequest, "Broker id must be an integer, but it is: %s", name)
	}
	if int32(id) != h.NodeID {
		return protocol.Errorf(protocol.ErrInvalidRequest, "Unexpected broker id, expected %d or empty string, but received %s", h.NodeID, name)
	}
	return nil
}

// checkMayAlterConfig returns an error if the request may not alter a resource on this broker.
func (h *Handlers) checkMayAlterConfig(r *network.Request, t metadata.ResourceType, name string) error {
	resource, ok := aclResourceForConfig(t, name)
	if !ok {
		return protocol.Errorf(protocol.ErrInvalidRequest, "Unknown resource type %d", t)
	}
	if !h.Authorize(r, acl.AlterConfigs, resource) {
		return resource.Type.Denied()
	}
	switch t {
	case metadata.BrokerLoggerResource:
		if r.Key == protocol.KeyAlterConfigs {
			return protocol.Errorf(protocol.ErrInvalidRequest, "Unexpected resource type BROKER_LOGGER.")
		}
	case metadata.BrokerResource:
		if name != "" && !h.opts.OnController { // through a controller, an operator repairs a broker that cannot start
			return h.checkIsThisBroker(name)
		}
	}
	return nil
}

// hasDuplicateConfigKey reports whether a request alters a key of a resource more than once.
func hasDuplicateConfigKey(configs []kmsg.IncrementalAlterConfigsRequestResourceConfig) bool {
	seen := make(map[string]bool, len(configs))
	for _, e := range configs {
		if seen[e.Name] {
			return true
		}
		seen[e.Name] = true
	}
	return false
}

// HandleIncrementalAlterConfigs serves API key 44, v0-v1 (KIP-339). Needs AlterConfigs on each resource.
func (h *Handlers) HandleIncrementalAlterConfigs(r *network.Request) {
	req := r.Msg.(*kmsg.IncrementalAlterConfigsRequest)
	resp := kmsg.NewPtrIncrementalAlterConfigsResponse()
	c := metadata.IncrementalAlterConfigs{ValidateOnly: req.ValidateOnly}
	rejected := make([]error, len(req.Resources)) // errors found before the store is asked, by index in the request
	altered := make([]bool, len(req.Resources))   // true for loggers, which are not part of the command c
	for i, asked := range req.Resources {
		res := metadata.ConfigResource{Type: metadata.ResourceType(asked.ResourceType), Name: asked.ResourceName}
		if hasDuplicateConfigKey(asked.Configs) {
			rejected[i] = protocol.Errorf(protocol.ErrInvalidRequest, "Error due to duplicate config keys")
			continue
		}
		if rejected[i] = h.checkMayAlterConfig(r, res.Type, res.Name); rejected[i] != nil {
			continue
		}
		if res.Type == metadata.BrokerLoggerResource {
			altered[i], rejected[i] = true, h.alterLoggers(res.Name, asked.Configs, req.ValidateOnly)
			continue
		}
		a := metadata.ConfigAlteration{Resource: res}
		for _, e := range asked.Configs {
			a.Changes = append(a.Changes, metadata.ConfigChange{Name: e.Name, Op: metadata.ConfigOp(e.Op), Value: e.Value})
		}
		if rejected[i] = h.checkAlteration(r, a); rejected[i] != nil {
			continue
		}
		if rejected[i] = rejectNodeStateChange(a); rejected[i] == nil {
			c.Alterations = append(c.Alterations, a)
		}
	}
	var results []metadata.ConfigResult
	var failed error
	switch {
	case hasUnknownConfigOp(c.Alterations):
		// Respond as Apache Kafka does: its broker forwards an unknown operation, and its controller then fails to decode it.
		failed = protocol.ErrUnknownServerError
	case len(c.Alterations) > 0:
		results, failed = callStore(h, r, h.Metadata.IncrementalAlterConfigs, c)
	}
	alterError := configErrorLookup(results, failed)
	for i, asked := range req.Resources {
		out := kmsg.NewIncrementalAlterConfigsResponseResource()
		out.ResourceType, out.ResourceName = asked.ResourceType, asked.ResourceName
		err := rejected[i]
		if err == nil && !altered[i] {
			err = alterError(metadata.ConfigResource{Type: metadata.ResourceType(asked.ResourceType), Name: asked.ResourceName})
		}
		out.ErrorCode, out.ErrorMessage = request.ErrorCode(err), alterConfigErrorMessage(err)
		resp.Resources = append(resp.Resources, out)
	}
	r.Reply(resp)
}

// configErrorLookup returns a function that looks up the error for a resource in the store's results. For a resource without a
// result, the function returns the second argument, the error of the whole call.
func configErrorLookup(results []metadata.ConfigResult, failed error) func(metadata.ConfigResource) error {
	errs := make(map[metadata.ConfigResource]error, len(results))
	for i := range results {
		errs[results[i].Resource] = results[i].Err
	}
	return func(resource metadata.ConfigResource) error {
		if err, ok := errs[resource]; ok {
			return err
		}
		return failed
	}
}

func alterConfigErrorMessage(err error) *string {
	if message := request.MessageOf(err); message != nil || err == nil || request.CodeOf(err) == protocol.ErrUnknownServerError {
		return message
	}
	return request.DefaultMessage(request.CodeOf(err))
}

// hasUnknownConfigOp reports whether a request has an operation that Kafka does not know.
func hasUnknownConfigOp(alterations []metadata.ConfigAlteration) bool {
	for _, a := range alterations {
		for _, change := range a.Changes {
			if change.Op < metadata.ConfigSet || change.Op > metadata.ConfigSubtract {
				return true
			}
		}
	}
	return false
}

// HandleAlterConfigs serves API key 33, v0-v2 (KIP-133). It replaces all dynamic keys of a resource. Needs AlterConfigs on
// each resource.
func (h *Handlers) HandleAlterConfigs(r *network.Request) {
	req := r.Msg.(*kmsg.AlterConfigsRequest)
	resp := kmsg.NewPtrAlterConfigsResponse()
	c := metadata.AlterConfigs{ValidateOnly: req.ValidateOnly}
	rejected := make([]error, len(req.Resources)) // errors found before the store is asked, by index in the request
	for i, asked := range req.Resources {
		res := metadata.ConfigResource{Type: metadata.ResourceType(asked.ResourceType), Name: asked.ResourceName}
		if rejected[i] = h.checkMayAlterConfig(r, res.Type, res.Name); rejected[i] != nil {
			continue
		}
		a := metadata.ConfigReplacement{Resource: res}
		for _, e := range asked.Configs {
			a.Entries = append(a.Entries, metadata.ConfigEntry{Name: e.Name, Value: e.Value})
		}
		if rejected[i] = h.checkReplacement(r, a); rejected[i] != nil {
			continue
		}
		if rejected[i] = keepNodeState(h.Image(), &a); rejected[i] == nil {
			c.Replacements = append(c.Replacements, a)
		}
	}
	var results []metadata.ConfigResult
	var failed error
	if len(c.Replacements) > 0 {
		results, failed = callStore(h, r, h.Metadata.AlterConfigs, c)
	}
	alterError := configErrorLookup(results, failed)
	for i, asked := range req.Resources {
		out := kmsg.NewAlterConfigsResponseResource()
		out.ResourceType, out.ResourceName = asked.ResourceType, asked.ResourceName
		err := rejected[i]
		if err == nil {
			err = alterError(metadata.ConfigResource{Type: metadata.ResourceType(asked.ResourceType), Name: asked.ResourceName})
		}
		out.ErrorCode, out.ErrorMessage = request.ErrorCode(err), alterConfigErrorMessage(err)
		resp.Resources = append(resp.Resources, out)
	}
	r.Reply(resp)
}

// HandleListConfigResources serves API key 74, v0-v1 (KIP-1142). It returns the names of configured resources. v0 has only
// client metrics subscriptions. Needs DescribeConfigs on the cluster.
func (h *Handlers) HandleListConfigResources(r *network.Request) {
	req := r.Msg.(*kmsg.ListConfigResourcesRequest)
	resp := kmsg.NewPtrListConfigResourcesResponse()
	if !h.Authorize(r, acl.DescribeConfigs, acl.Cluster()) {
		resp.ErrorCode = int16(protocol.ErrClusterAuthorizationFailed)
		r.Reply(resp)
		return
	}
	types := []metadata.ResourceType{metadata.ClientMetricsResource}
	if r.Version >= 1 {
		types = types[:0]
		for _, t := range req.ResourceTypes {
			if !slices.Contains(types, metadata.ResourceType(t)) {
				types = append(types, metadata.ResourceType(t))
			}
		}
		if len(types) == 0 {
			types = []metadata.ResourceType{metadata.TopicResource, metadata.BrokerResource, metadata.BrokerLoggerResource,
				metadata.ClientMetricsResource, metadata.GroupResource}
		}
	}
	image := h.Image()
	for _, t := range types {
		names, ok := h.configResourceNames(image, t)
		if !ok {
			resp = kmsg.NewPtrListConfigResourcesResponse()
			resp.ErrorCode = int16(protocol.ErrUnsupportedVersion)
			break
		}
		for _, name := range names {
			out := kmsg.NewListConfigResourcesResponseConfigResource()
			out.Name, out.Type = name, int8(t)
			resp.ConfigResources = append(resp.ConfigResources, out)
		}
	}
	r.Reply(resp)
}

func (h *Handlers) configResourceNames(image *metadata.Image, t metadata.ResourceType) ([]string, bool) {
	switch t {
	case metadata.TopicResource:
		var names []string
		for topic := range image.Topics() {
			names = append(names, topic.Name)
		}
		return names, true
	case metadata.BrokerResource, metadata.BrokerLoggerResource:
		var names []string
		for _, broker := range image.Brokers() {
			names = append(names, strconv.Itoa(int(broker.ID)))
		}
		return names, true
	case metadata.ClientMetricsResource, metadata.GroupResource:
		return image.ConfigNames(t), true
	}
	return nil, false
}
