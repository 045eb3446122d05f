package kraftstore

import (
	"context"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Apache Kafka's controllers validate the settings of topics and groups, but store broker settings unchecked. In Apache
// Kafka, the broker that receives the request validates those, and also rejects null values for every kind of resource. This
// store does the same. It also resolves append and subtract operations on settings that only this program has, because the
// controllers do not know that these settings are lists.

// ownPrefix is the prefix of the settings that only this program has.
const ownPrefix = "barnabas."

// errNamedTwice is how Apache Kafka's brokers reject a resource that a request names twice.
var errNamedTwice = protocol.Errorf(protocol.ErrInvalidRequest, "Each resource must appear at most once.")

// IncrementalAlterConfigs implements metadata.Store.
func (s *Store) IncrementalAlterConfigs(ctx context.Context, in metadata.IncrementalAlterConfigs) ([]metadata.ConfigResult, error) {
	results := make([]metadata.ConfigResult, len(in.Alterations))
	r := kmsg.NewPtrIncrementalAlterConfigsRequest()
	r.Version, r.ValidateOnly = r.MaxVersion(), in.ValidateOnly
	if slices.ContainsFunc(in.Alterations, editsBarnabasOnlyList) {
		if err := s.catchUpForClient(ctx); err != nil { // another broker may have just changed the list
			return nil, err
		}
	}
	var sent []int // indexes into results
	// Check all broker resources in one call, so that a resource that appears twice is detected and not altered.
	records, checked := s.decider.IncrementalAlterConfigs(s.Image(), metadata.IncrementalAlterConfigs{
		Alterations: slices.DeleteFunc(slices.Clone(in.Alterations), func(a metadata.ConfigAlteration) bool { return a.Resource.Type != metadata.BrokerResource })})
	type setting struct {
		metadata.ConfigResource
		name string
	}
	values := map[setting]*string{} // new values of the settings that start with ownPrefix
	for _, record := range records {
		if c, ok := record.(*metadata.ConfigRecord); ok && strings.HasPrefix(c.Name, ownPrefix) {
			values[setting{c.Resource, c.Name}] = c.Value
		}
	}
	named := map[metadata.ConfigResource]int{}
	for _, a := range in.Alterations {
		named[a.Resource]++
	}
	for i, a := range in.Alterations {
		results[i].Resource = a.Resource
		if a.Resource.Type == metadata.BrokerResource {
			results[i], checked = checked[0], checked[1:]
		} else if named[a.Resource] > 1 {
			results[i].Err = errNamedTwice
		} else {
			results[i].Err = controller.CheckChanges(a.Changes)
		}
		if results[i].Err != nil {
			continue
		}
		resource := kmsg.NewIncrementalAlterConfigsRequestResource()
		resource.ResourceType, resource.ResourceName = kmsg.ConfigResourceType(a.Resource.Type), a.Resource.Name
		for _, c := range a.Changes {
			op, value := c.Op, c.Value
			if op == metadata.ConfigAppend || op == metadata.ConfigSubtract {
				if whole, ours := values[setting{a.Resource, c.Name}]; ours {
					op, value = metadata.ConfigSet, whole
					if whole == nil {
						op = metadata.ConfigDelete
					}
				}
			}
			resource.Configs = append(resource.Configs,
				kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: c.Name, Op: kmsg.IncrementalAlterConfigOp(op), Value: value})
		}
		r.Resources = append(r.Resources, resource)
		sent = append(sent, i)
	}
	if len(sent) == 0 {
		return results, nil
	}
	resp, _, err := s.runCommand(ctx, r)
	if err != nil {
		return nil, err
	}
	errs := map[metadata.ConfigResource]error{}
	for _, a := range resp.(*kmsg.IncrementalAlterConfigsResponse).Resources {
		errs[metadata.ConfigResource{Type: metadata.ResourceType(a.ResourceType), Name: a.ResourceName}] = errorOf(a.ErrorCode, a.ErrorMessage)
	}
	setErrors(results, sent, errs)
	return results, nil
}

// editsBarnabasOnlyList reports whether an alteration appends to or subtracts from a list-valued setting that only this program
// has.
func editsBarnabasOnlyList(a metadata.ConfigAlteration) bool {
	return slices.ContainsFunc(a.Changes, func(c metadata.ConfigChange) bool {
		return strings.HasPrefix(c.Name, ownPrefix) && (c.Op == metadata.ConfigAppend || c.Op == metadata.ConfigSubtract)
	})
}

// setErrors copies the controller's errors into the results of the resources that were sent to it.
func setErrors(results []metadata.ConfigResult, sent []int, errs map[metadata.ConfigResource]error) {
	for _, i := range sent {
		err, found := errs[results[i].Resource]
		if !found {
			err = protocol.ErrUnknownServerError
		}
		results[i].Err = err
	}
}

// AlterConfigs implements metadata.Store.
func (s *Store) AlterConfigs(ctx context.Context, in metadata.AlterConfigs) ([]metadata.ConfigResult, error) {
	results := make([]metadata.ConfigResult, len(in.Replacements))
	r := kmsg.NewPtrAlterConfigsRequest()
	r.Version, r.ValidateOnly = r.MaxVersion(), in.ValidateOnly
	// Apache Kafka's controllers delete all that a replacement leaves out, so the request repeats the protective settings. Another
	// broker may have just changed one, and an old value would undo that change.
	if slices.ContainsFunc(in.Replacements, func(a metadata.ConfigReplacement) bool { return a.Resource.Type == metadata.BrokerResource }) {
		if err := s.catchUpForClient(ctx); err != nil {
			return nil, err
		}
	}
	image := s.Image()
	var sent []int // indexes into results
	_, checked := s.decider.AlterConfigs(image, metadata.AlterConfigs{
		Replacements: slices.DeleteFunc(slices.Clone(in.Replacements),
			func(a metadata.ConfigReplacement) bool { return a.Resource.Type != metadata.BrokerResource })})
	named := map[metadata.ConfigResource]int{}
	for _, a := range in.Replacements {
		named[a.Resource]++
	}
	for i, a := range in.Replacements {
		results[i].Resource = a.Resource
		if a.Resource.Type == metadata.BrokerResource {
			results[i], checked = checked[0], checked[1:]
		} else if named[a.Resource] > 1 {
			results[i].Err = errNamedTwice
		} else {
			results[i].Err = controller.CheckEntries(a.Entries)
		}
		if results[i].Err != nil {
			continue
		}
		resource := kmsg.NewAlterConfigsRequestResource()
		resource.ResourceType, resource.ResourceName = kmsg.ConfigResourceType(a.Resource.Type), a.Resource.Name
		kept := metadata.KeptByReplacement(a.Resource.Type, image.Config(a.Resource.Type, a.Resource.Name), a.Entries)
		for _, e := range slices.Concat(a.Entries, kept) {
			resource.Configs = append(resource.Configs, kmsg.AlterConfigsRequestResourceConfig{Name: e.Name, Value: e.Value})
		}
		r.Resources = append(r.Resources, resource)
		sent = append(sent, i)
	}
	if len(sent) == 0 {
		return results, nil
	}
	resp, _, err := s.runCommand(ctx, r)
	if err != nil {
		return nil, err
	}
	errs := map[metadata.ConfigResource]error{}
	for _, a := range resp.(*kmsg.AlterConfigsResponse).Resources {
		errs[metadata.ConfigResource{Type: metadata.ResourceType(a.ResourceType), Name: a.ResourceName}] = errorOf(a.ErrorCode, a.ErrorMessage)
	}
	setErrors(results, sent, errs)
	return results, nil
}

// AlterClientQuotas implements metadata.Store.
func (s *Store) AlterClientQuotas(ctx context.Context, alterations []metadata.QuotaAlteration, validateOnly bool) ([]metadata.QuotaResult, error) {
	r := kmsg.NewPtrAlterClientQuotasRequest()
	r.Version, r.ValidateOnly = r.MaxVersion(), validateOnly
	for _, a := range alterations {
		entry := kmsg.NewAlterClientQuotasRequestEntry()
		for _, part := range a.Entity {
			entry.Entity = append(entry.Entity, kmsg.AlterClientQuotasRequestEntryEntity{Type: part.Type, Name: part.Name})
		}
		for _, c := range a.Changes {
			entry.Ops = append(entry.Ops, kmsg.AlterClientQuotasRequestEntryOp{Key: c.Key, Value: c.Value, Remove: c.Remove})
		}
		r.Entries = append(r.Entries, entry)
	}
	resp, _, err := s.runCommand(ctx, r)
	if err != nil {
		return nil, err
	}
	errs := map[string]error{}
	for _, e := range resp.(*kmsg.AlterClientQuotasResponse).Entries {
		var entity []metadata.QuotaComponent
		for _, part := range e.Entity {
			entity = append(entity, metadata.QuotaComponent{Type: part.Type, Name: part.Name})
		}
		errs[entityKey(entity)] = errorOf(e.ErrorCode, e.ErrorMessage)
	}
	var results []metadata.QuotaResult
	seen := map[string]bool{} // an entity that is named twice has one result
	for _, a := range alterations {
		key := entityKey(a.Entity)
		if seen[key] {
			continue
		}
		seen[key] = true
		err, found := errs[key]
		if !found {
			err = protocol.ErrUnknownServerError
		}
		results = append(results, metadata.QuotaResult{Entity: a.Entity, Err: err})
	}
	return results, nil
}

// entityKey returns a string that identifies an entity regardless of the order of its components.
func entityKey(entity []metadata.QuotaComponent) string {
	parts := make([]string, len(entity))
	for i, part := range entity {
		parts[i] = part.Type + "\x00"
		if part.Name != nil {
			parts[i] += "\x01" + *part.Name
		}
	}
	slices.Sort(parts)
	return strings.Join(parts, "\x02")
}
