package objectstore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/base/timeslice"
)

// Store is a prefix in a bucket, or a directory. Keys are relative to it, with slashes between their parts.
type Store interface {
	// Put writes a new object. After an error the object may exist, whole or in part, or appear later, so another call needs a
	// new key. Put does not use body after it has returned.
	Put(ctx context.Context, key string, body []byte) error
	// Read fills all of dst with the bytes from pos on, or fails. An empty dst needs no request.
	Read(ctx context.Context, key string, pos int64, dst []byte) error
	// Scan calls visit for the objects under prefix, and ends with its first error. The prefix is empty or ends in a
	// slash. The objects of a folder come together, in any order, and one may come twice. Scan holds a bounded number of
	// them, and visit may call the store.
	Scan(ctx context.Context, prefix string, visit func(Object) error) error
	// Delete removes an object. A missing object is no error.
	Delete(ctx context.Context, key string) error
}

// Object is an entry of a list.
type Object struct {
	Key  string
	Size int64
}

// ErrNotFound means that the store exists and does not have the object. A missing bucket or directory is another error.
var ErrNotFound = errors.New("no such object")

// ErrTooShort means that the store has the object, and that it ends before the range of a read does.
var ErrTooShort = errors.New("the object is too short")

// ErrStalled means that a call has made no progress for [Options.StallTimeout].
var ErrStalled = errors.New("no progress")

// DefaultStallTimeout is the default of [Options.StallTimeout].
const DefaultStallTimeout = 30 * time.Second

// Options of a Store. A directory needs only URL.
type Options struct {
	URL             string           // s3://bucket/prefix or file:///path
	Endpoint        string           // https://host:port; Amazon's S3
	Region          string           // $AWS_REGION, $AWS_DEFAULT_REGION or us-east-1
	CAFile          string           // PEM; the authorities of the system
	HostRule        tlsconf.HostRule // for the endpoint's certificate; only alternative names
	CredentialsFile string           // in the form of ~/.aws/credentials; the default chain of the AWS SDK
	PathStyle       *bool            // the bucket is in the path, not in the host name; true if Endpoint is set
	Encryption      string           // x-amz-server-side-encryption of new objects, such as aws:kms; the bucket's default
	KMSKeyID        string           // the key for aws:kms; that of the account
	StorageClass    string           // of new objects; the bucket's default
	StallTimeout    time.Duration    // how long a request may make no progress; 30 s
	// IsPatient repeats each request for about half a minute while the server says that it is busy, and also repeats a
	// write that has stalled. It is for commands, which have no next pass.
	IsPatient bool
	// Logger gets the failures that no call returns. It may be nil.
	Logger *slog.Logger
	// Scheduler lets the requests of a node in while an object is hashed and sent. It may be nil.
	Scheduler *timeslice.Scheduler
}

// SettingPrefix begins the settings that errors name.
const SettingPrefix = "barnabas.remote.storage."

// BucketOpener opens a prefix in a bucket, without contacting it.
type BucketOpener func(o Options, bucket, prefix string) (Store, error)

// Open checks the options and reads the files that they name. It does not contact the store, so a start never waits for it.
// It calls openBucket for a URL with s3://.
func Open(o Options, openBucket BucketOpener) (Store, error) {
	switch u := ParseURL(o.URL); {
	case u.Scheme == "s3" && u.Host != "" && u.Port() == "":
		return openBucket(o, u.Host, strings.Trim(u.Path, "/"))
	case u.Scheme == "file" && u.Host == "" && strings.Trim(u.Path, "/") != "":
		return openDirectory(o, u.Path)
	}
	return nil, errors.New(SettingPrefix + "url must be s3://bucket/prefix or file:///path") // the value may hold a secret
}

// ParseURL returns an empty URL if the text is invalid, or has more than a scheme, a host and a path.
func ParseURL(text string) *url.URL {
	u, err := url.Parse(text)
	if err != nil || u.User != nil || strings.ContainsAny(text, "?#") {
		return new(url.URL)
	}
	return u
}

// CheckKey rejects keys that could name something outside of the store. Keys can come from the store's own content.
func CheckKey(key string) error {
	if !fs.ValidPath(key) || key[0] == '.' || strings.Contains(key, `\`) {
		return fmt.Errorf("%q is not a valid key of an object", key)
	}
	return nil
}

// CheckPrefix rejects a prefix that is neither empty nor a valid key followed by a slash.
func CheckPrefix(prefix string) error {
	if folder, ok := strings.CutSuffix(prefix, "/"); prefix != "" && (!ok || CheckKey(folder) != nil) {
		return fmt.Errorf("%q is not a valid prefix of objects", prefix)
	}
	return nil
}

// List returns all objects under prefix, sorted by key, each once.
func List(ctx context.Context, s Store, prefix string) (objects []Object, err error) {
	err = s.Scan(ctx, prefix, func(o Object) error {
		objects = append(objects, o)
		return nil
	})
	if err != nil {
		return nil, err
	}
	slices.SortFunc(objects, func(a, b Object) int { return strings.Compare(a.Key, b.Key) })
	return slices.CompactFunc(objects, func(a, b Object) bool { return a.Key == b.Key }), nil
}
