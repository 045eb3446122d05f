// Package s3store is the [objectstore.Store] for a bucket with S3's API. No other package of the program imports the AWS SDK,
// so a node that is built without this one does not have the SDK.
package s3store
