package s3store

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
)

// Policies is what a bucket does with objects by itself.
type Policies struct {
	// Expiration names a lifecycle rule that would delete current objects, or is "".
	Expiration string
	// Archiving names a lifecycle rule that would move current objects to a class that cannot be read at once, or is "".
	Archiving string
	// RulesErr says why the lifecycle rules could not be read. Expiration then has only what the server says of a new
	// object, and some servers say nothing.
	RulesErr error
	// ArchiveTier names a configuration of Intelligent-Tiering that would archive objects of that class, or is "". It is looked for
	// only if our objects get that class, from the setting or from a rule.
	ArchiveTier string
	// TiersErr says why these configurations could not be read.
	TiersErr error
	// HasObjectLock says that the bucket keeps deleted objects for a time. It is false if the credentials may not ask.
	HasObjectLock bool
	// IgnoresEncryption says that the server has stored an object without confirming [objectstore.Options.Encryption].
	IgnoresEncryption bool
}

// ReadPolicies returns the policies for the objects in the folders. It writes and deletes a small object in each
// folder. A directory has no policies.
func ReadPolicies(ctx context.Context, s objectstore.Store, folders ...string) (p Policies, err error) {
	b, isBucket := s.(*bucket)
	if !isBucket {
		return p, nil
	}
	var rules []types.LifecycleRule
	rules, p.RulesErr = b.lifecycleRules(ctx)
	for _, folder := range folders {
		isTiered := strings.EqualFold(string(b.headers.StorageClass), intelligentTiering)
		for _, rule := range rules {
			if rule.Status == types.ExpirationStatusEnabled && canSelect(rule, b.prefix+folder) {
				p.addRule(rule)
				isTiered = isTiered || slices.ContainsFunc(rule.Transitions, func(t types.Transition) bool { return t.StorageClass == intelligentTiering })
			}
		}
		if isTiered && p.ArchiveTier == "" && p.TiersErr == nil {
			p.ArchiveTier, p.TiersErr = b.findArchiveTier(ctx, b.prefix+folder)
		}
		if err := p.addFromWriteResponse(ctx, b, folder); err != nil {
			return p, err
		}
	}
	// Servers respond with an error if the bucket has no lock, if they have no such feature, and if the permission is missing.
	_ = b.retry(ctx, func(ctx context.Context, r *request) error {
		out, err := b.client.GetObjectLockConfiguration(ctx, &s3.GetObjectLockConfigurationInput{Bucket: &b.name}, r.option)
		if err == nil && out.ObjectLockConfiguration != nil {
			p.HasObjectLock = out.ObjectLockConfiguration.ObjectLockEnabled == types.ObjectLockEnabledEnabled
		}
		return err
	})
	return p, nil
}

func (b *bucket) lifecycleRules(ctx context.Context) (rules []types.LifecycleRule, err error) {
	input := &s3.GetBucketLifecycleConfigurationInput{Bucket: &b.name}
	err = b.retry(ctx, func(ctx context.Context, r *request) error {
		out, err := b.client.GetBucketLifecycleConfiguration(ctx, input, r.option)
		if err == nil {
			rules = out.Rules
		}
		return err
	})
	switch code := errorCode(err); code {
	case "":
		return rules, err
	case "NoSuchLifecycleConfiguration", "NotFound": // the SDK's code for a 404 without a body, which Garage sends
		return nil, nil
	default:
		return nil, fmt.Errorf("HTTP %d %.100q", httpStatus(err), code)
	}
}

const intelligentTiering = "INTELLIGENT_TIERING"

// findArchiveTier returns the id of a configuration that archives the objects of the class intelligentTiering in a folder, or "".
// Without such a configuration, the objects of that class can always be read.
func (b *bucket) findArchiveTier(ctx context.Context, folder string) (string, error) {
	const maxPages = 100 // a bucket has up to 1,000 configurations
	input := &s3.ListBucketIntelligentTieringConfigurationsInput{Bucket: &b.name}
	for range maxPages {
		var page *s3.ListBucketIntelligentTieringConfigurationsOutput
		err := b.retry(ctx, func(ctx context.Context, r *request) (err error) {
			page, err = b.client.ListBucketIntelligentTieringConfigurations(ctx, input, r.option)
			return err
		})
		if code := errorCode(err); code != "" {
			return "", fmt.Errorf("HTTP %d %.100q", httpStatus(err), code)
		} else if err != nil {
			return "", err
		}
		for _, c := range page.IntelligentTieringConfigurationList {
			filter := cmp.Or(c.Filter, &types.IntelligentTieringFilter{})
			all := cmp.Or(filter.And, &types.IntelligentTieringAndOperator{})
			needsTag := filter.Tag != nil || len(all.Tags) > 0
			if c.Status == types.IntelligentTieringStatusEnabled && !needsTag && overlaps(aws.ToString(cmp.Or(all.Prefix, filter.Prefix)), folder) {
				return fmt.Sprintf("%.200s", cmp.Or(aws.ToString(c.Id), "without a name")), nil
			}
		}
		if !aws.ToBool(page.IsTruncated) {
			return "", nil
		}
		input.ContinuationToken = page.NextContinuationToken
	}
	return "", errors.New("their list does not end")
}

// addRule notes what a rule does with the current objects that it selects.
func (p *Policies) addRule(rule types.LifecycleRule) {
	id := aws.ToString(rule.ID)
	name := fmt.Sprintf("%.200s", cmp.Or(id, "without a name"))
	expiration := cmp.Or(rule.Expiration, &types.LifecycleExpiration{})
	if aws.ToInt32(expiration.Days) > 0 || expiration.Date != nil {
		p.Expiration = name
	}
	for _, transition := range rule.Transitions {
		if slices.Contains(archiveClasses, string(transition.StorageClass)) {
			p.Archiving = name
		}
	}
}

// canSelect reports whether a rule applies to some objects in a folder. Our objects have any size, and no tags.
func canSelect(rule types.LifecycleRule, folder string) bool {
	filter := cmp.Or(rule.Filter, &types.LifecycleRuleFilter{})
	all := cmp.Or(filter.And, &types.LifecycleRuleAndOperator{})
	if filter.Tag != nil || len(all.Tags) > 0 {
		return false
	}
	// Servers return a rule in the form in which it was written.
	prefix := aws.ToString(cmp.Or(all.Prefix, filter.Prefix, rule.Prefix)) //nolint:staticcheck // deprecated, but old rules have it
	return overlaps(prefix, folder)
}

// overlaps reports whether a key can have both prefixes.
func overlaps(a, b string) bool { return strings.HasPrefix(a, b) || strings.HasPrefix(b, a) }

// addFromWriteResponse notes what the server says about a new object in a folder.
func (p *Policies) addFromWriteResponse(ctx context.Context, b *bucket, folder string) error {
	key := folder + "check-" + rand.Text()
	out, err := b.put(ctx, key, []byte("barnabas doctor"))
	if err != nil {
		return err
	}
	// The rules count if they are known: Ceph 16 names a date also for a rule that deletes only old versions.
	if p.RulesErr != nil && p.Expiration == "" {
		p.Expiration = fmt.Sprintf("%.200s", aws.ToString(out.Expiration))
	}
	if asked := b.headers.ServerSideEncryption; asked != "" && out.ServerSideEncryption != asked {
		p.IgnoresEncryption = true
	}
	return b.Delete(ctx, key)
}
