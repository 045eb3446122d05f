package objectstore

import (
	"context"
	"crypto/rand"
	"fmt"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

// Policies is what a bucket does with objects by itself.
type Policies struct {
	// Expiration is the server's text about a lifecycle rule that would delete a new object, or "".
	Expiration string
	// HasObjectLock says that the bucket keeps deleted objects for a time. It is false if the credentials may not ask.
	HasObjectLock bool
}

// ReadPolicies writes and deletes a small object in each of the folders, because a rule may have any prefix. A directory has no
// policies.
func ReadPolicies(ctx context.Context, s Store, folders ...string) (p Policies, err error) {
	b, isBucket := s.(*bucket)
	if !isBucket {
		return p, nil
	}
	for _, folder := range folders {
		key := folder + "check-" + rand.Text()
		out, err := b.put(ctx, key, []byte("barnabas doctor"))
		if err != nil {
			return p, err
		}
		if expiration := aws.ToString(out.Expiration); expiration != "" {
			p.Expiration = fmt.Sprintf("%.200s", expiration)
		}
		if err := b.Delete(ctx, key); err != nil {
			return p, err
		}
	}
	// Servers answer with an error if the bucket has no lock, if they have no such feature, and if the right is missing.
	_ = b.try(ctx, b.stallTimeout, func(ctx context.Context, r *request) error {
		out, err := b.client.GetObjectLockConfiguration(ctx, &s3.GetObjectLockConfigurationInput{Bucket: &b.name}, r.option)
		if err == nil && out.ObjectLockConfiguration != nil {
			p.HasObjectLock = out.ObjectLockConfiguration.ObjectLockEnabled == types.ObjectLockEnabledEnabled
		}
		return err
	})
	return p, nil
}
