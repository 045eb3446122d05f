// Package objectstore keeps objects in a directory or, with package s3store, in a bucket with S3's API.
//
// A [Store] has the four calls on which S3 servers agree: write a new key once, read a range, list a prefix, delete. The
// caller must never write a key twice, and no key may be the folder of another. All methods are safe for concurrent use.
// The package does not know what objects hold. A call fails after a few tries at most; waiting for the end of an outage is
// left to the caller.
package objectstore
