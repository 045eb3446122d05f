package s3store

import (
	"cmp"
	"context"
	"crypto/rand"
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
		for _, rule := range rules {
			p.addRule(rule, b.prefix+folder)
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

// addRule notes what a rule does with the current objects in a folder.
func (p *Policies) addRule(rule types.LifecycleRule, folder string) {
	if rule.Status != types.ExpirationStatusEnabled || !canSelect(rule, folder) {
		return
	}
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
	return strings.HasPrefix(folder, prefix) || strings.HasPrefix(prefix, folder)
}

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
