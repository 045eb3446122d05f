// Package objectstore keeps objects in a directory or, with package s3store, in a bucket with S3's API.
//
// A [Store] offers only the four operations that work alike on all S3 servers: write a new key once, read a range, list a prefix, delete.
// The caller must never write a key twice, and no key may be the folder of another key, as a/b is of a/b/c. All methods are safe for
// concurrent use. The package does not know what objects hold. A call fails after a few tries at most; waiting for the end of an outage is
// left to the caller.
package objectstore
