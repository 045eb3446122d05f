package s3store

import (
	"cmp"
	"context"
	"crypto/fips140"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/barnabas-broker/barnabas/internal/base/timeslice"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
)

const keyPrefix = objectstore.SettingPrefix

// bucket is a Store on S3's API. The SDK finds credentials, signs, decodes, and decides on retries. Deadlines and checks
// are ours.
type bucket struct {
	name         string
	prefix       string // empty, or ends in a slash
	client       *s3.Client
	credentials  *credentials
	retryer      aws.Retryer
	transport    *http.Transport
	stallTimeout time.Duration
	isPatient    bool
	scheduler    *timeslice.Scheduler
	headers      s3.PutObjectInput // what each PUT has in common
}

// archiveClasses are storage classes whose objects cannot be read until they have been restored.
var archiveClasses = []string{"GLACIER", "DEEP_ARCHIVE"}

// commonHeaders checks the settings that become headers of each PUT.
func commonHeaders(o objectstore.Options) (headers s3.PutObjectInput, err error) {
	if slices.Contains(archiveClasses, strings.ToUpper(o.StorageClass)) {
		return headers, fmt.Errorf("%sclass: objects of the class %s cannot be read at once", keyPrefix, o.StorageClass)
	}
	if o.KMSKeyID != "" && !strings.HasPrefix(o.Encryption, "aws:kms") {
		return headers, fmt.Errorf("%ssse.kms.key.id needs %[1]ssse=aws:kms", keyPrefix)
	}
	headers.StorageClass = types.StorageClass(o.StorageClass)
	headers.ServerSideEncryption = types.ServerSideEncryption(o.Encryption)
	if o.KMSKeyID != "" {
		headers.SSEKMSKeyId = &o.KMSKeyID
	}
	return headers, nil
}

// Open is an [objectstore.BucketOpener].
func Open(o objectstore.Options, name, prefix string) (objectstore.Store, error) {
	if prefix != "" {
		prefix += "/"
	}
	if err := objectstore.CheckPrefix(prefix); err != nil {
		return nil, fmt.Errorf("%surl: %w", keyPrefix, err)
	}
	options := s3.Options{
		Region:  cmp.Or(o.Region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"), "us-east-1"),
		Retryer: aws.NopRetryer{}, // see awaitRetry
		// By default the SDK sends chunks with a checksum at their end. Some servers reject these, or store the framing.
		RequestChecksumCalculation:   aws.RequestChecksumCalculationWhenRequired,
		ResponseChecksumValidation:   aws.ResponseChecksumValidationWhenRequired,
		ContinueHeaderThresholdBytes: -1,
	}
	if o.Endpoint != "" {
		if u := objectstore.ParseURL(o.Endpoint); (u.Scheme != "https" && u.Scheme != "http") || u.Host == "" {
			return nil, errors.New(keyPrefix + "endpoint must be https://host or https://host:port")
		}
		options.BaseEndpoint, options.UsePathStyle = &o.Endpoint, true
	}
	if o.PathStyle != nil {
		options.UsePathStyle = *o.PathStyle
	}
	transport, err := newTransport(o.CAFile, o.HostRule)
	if err != nil {
		return nil, fmt.Errorf("%sca.file: %w", keyPrefix, err)
	}
	keys := &credentials{file: o.CredentialsFile, region: options.Region, logger: o.Logger}
	options.Credentials = keys
	if o.CredentialsFile != "" {
		if _, err := options.Credentials.Retrieve(context.Background()); err != nil {
			return nil, err
		}
	}
	headers, err := commonHeaders(o)
	if err != nil {
		return nil, err
	}
	client := s3.New(options, func(o *s3.Options) { o.HTTPSignerV4 = proxySafeSigner{o.HTTPSignerV4} })
	return &bucket{name: name, prefix: prefix, client: client, credentials: keys, retryer: newRetryer(o.IsPatient), transport: transport, scheduler: o.Scheduler,
		stallTimeout: cmp.Or(o.StallTimeout, objectstore.DefaultStallTimeout), isPatient: o.IsPatient, headers: headers}, nil
}

// Put implements Store. It sends Content-MD5, because several servers store an object whose CRC is wrong.
func (b *bucket) Put(ctx context.Context, key string, body []byte) error {
	_, err := b.put(ctx, key, body)
	return err
}

func (b *bucket) put(ctx context.Context, key string, body []byte) (out *s3.PutObjectOutput, err error) {
	if err := objectstore.CheckKey(key); err != nil {
		return nil, err
	}
	var sum []byte
	fips140.WithoutEnforcement(func() { // it finds damage, and protects against no attacker
		hash := md5.New()
		_, _ = io.Copy(hash, b.scheduler.Reader(body)) // neither can fail
		sum = hash.Sum(nil)
	})
	input := b.headers
	input.Bucket, input.Key = &b.name, new(b.prefix+key)
	input.ContentLength = new(int64(len(body)))
	input.ContentMD5 = new(base64.StdEncoding.EncodeToString(sum))
	err = b.retryWrite(ctx, func(ctx context.Context, r *request) (err error) {
		input.Body = b.scheduler.Reader(body)
		out, err = b.client.PutObject(ctx, &input, r.option) // the SDK cuts the transport off from body before it returns
		if err == nil && out.ETag == nil {
			return errNotS3
		}
		return err
	})
	return out, b.explain("write", key, err)
}

// Read implements Store.
func (b *bucket) Read(ctx context.Context, key string, pos int64, dst []byte) error {
	if err := objectstore.CheckKey(key); err != nil || len(dst) == 0 {
		return err
	}
	size := int64(len(dst))
	span := fmt.Sprintf("%d-%d", pos, pos+size-1)
	input := &s3.GetObjectInput{Bucket: &b.name, Key: new(b.prefix + key), Range: new("bytes=" + span)}
	return b.explain("read", key, b.retry(ctx, func(ctx context.Context, r *request) error {
		r.maxResponseSize += size
		out, err := b.client.GetObject(ctx, input, r.option)
		if errorCode(err) == codeNoSuchKey {
			return objectstore.ErrNotFound
		} else if httpStatus(err) == http.StatusRequestedRangeNotSatisfiable {
			return fmt.Errorf("%w for the bytes %s", objectstore.ErrTooShort, span)
		} else if err != nil {
			return err
		}
		defer out.Body.Close()
		// A response without Content-Range is the whole object. The status does not show that: some servers send a range with 200.
		gotRange, gotSize := aws.ToString(out.ContentRange), aws.ToInt64(out.ContentLength)
		isWhole := gotRange == "" && pos == 0 && gotSize == size
		_, totalText, _ := strings.Cut(gotRange, "/")
		if total, err := strconv.ParseInt(totalText, 10, 64); err == nil && total < pos+size {
			return fmt.Errorf("%w for the bytes %s", objectstore.ErrTooShort, span)
		}
		if !isWhole && !strings.HasPrefix(gotRange, "bytes "+span+"/") {
			return fmt.Errorf("asked for the bytes %s, and got %d bytes with the range %.60q", span, gotSize, gotRange)
		}
		if n, err := io.ReadFull(out.Body, dst); err != nil {
			return fmt.Errorf("got %d of %d bytes: %v", n, size, err)
		}
		if _, err := io.ReadFull(out.Body, make([]byte, 1)); err != io.EOF {
			return fmt.Errorf("the response does not end after the bytes %s", span)
		}
		return nil
	}))
}

// Scan implements Store. It uses neither a delimiter nor start-after, with which some servers skip keys.
func (b *bucket) Scan(ctx context.Context, prefix string, visit func(objectstore.Object) error) error {
	if err := objectstore.CheckPrefix(prefix); err != nil {
		return err
	}
	input := &s3.ListObjectsV2Input{Bucket: &b.name, Prefix: new(b.prefix + prefix)}
	usedTokens := map[string]bool{"": true}
	for {
		var page *s3.ListObjectsV2Output
		err := b.retry(ctx, func(ctx context.Context, r *request) (err error) {
			page, err = b.client.ListObjectsV2(ctx, input, r.option)
			if err == nil && page.IsTruncated == nil { // the SDK takes any document for an empty list
				return errNotS3
			}
			return err
		})
		if err != nil {
			return b.explain("list", prefix, err)
		}
		for _, o := range page.Contents {
			// Consoles create keys that end in a slash, as folders.
			key := aws.ToString(o.Key)
			if !strings.HasPrefix(key, *input.Prefix) || strings.HasSuffix(key, "/") {
				continue
			}
			if err := visit(objectstore.Object{Key: key[len(b.prefix):], Size: aws.ToInt64(o.Size)}); err != nil {
				return err
			}
		}
		if !*page.IsTruncated {
			return nil
		}
		token := aws.ToString(page.NextContinuationToken)
		if usedTokens[token] {
			return b.explain("list", prefix, errors.New("the server does not name the next page"))
		}
		usedTokens[token], input.ContinuationToken = true, &token
	}
}

// Delete implements Store.
func (b *bucket) Delete(ctx context.Context, key string) error {
	if err := objectstore.CheckKey(key); err != nil {
		return err
	}
	return b.explain("delete", key, b.retry(ctx, func(ctx context.Context, r *request) error {
		_, err := b.client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &b.name, Key: new(b.prefix + key)}, r.option)
		if errorCode(err) == codeNoSuchKey {
			return nil
		}
		return err
	}))
}
