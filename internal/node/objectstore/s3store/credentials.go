package s3store

import (
	"bytes"
	"context"
	"crypto/fips140"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	awsconfig "github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/endpointcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/smithy-go/logging"
	"github.com/aws/smithy-go/middleware"

	"github.com/barnabas-broker/barnabas/internal/base/fips"
	"github.com/barnabas-broker/barnabas/internal/base/textfile"
)

// credentials gives the keys that sign a request. Without keys it fails, so no request is anonymous.
type credentials struct {
	file   string // if set, the only source
	region string
	logger *slog.Logger // may be nil

	mu       sync.Mutex
	chain    aws.CredentialsProvider // made for the first request, because making it can ask a name server
	forgotAt time.Time
}

// forgetPause is the least time between two fetches of keys that a store keeps rejecting.
const forgetPause = time.Second

// credentialsError does not unwrap, so that the response of a service for credentials is not taken for the store's.
type credentialsError struct{ error }

// Retrieve implements aws.CredentialsProvider.
func (c *credentials) Retrieve(ctx context.Context) (keys aws.Credentials, err error) {
	if c.file != "" {
		if keys, err = c.fromFile(ctx); err != nil {
			return keys, credentialsError{fmt.Errorf("%scredentials.file: %w", keyPrefix, err)}
		}
	} else {
		fips140.WithoutEnforcement(func() { keys, err = c.fromChain(ctx) }) // the SDK names its cache files by SHA-1
		if err != nil {
			return keys, credentialsError{fmt.Errorf("no credentials: %w; set %scredentials.file, or give the machine a role", err, keyPrefix)}
		}
	}
	if err := fips.CheckKey("a secret access key", len(keys.SecretAccessKey)); err != nil {
		return aws.Credentials{}, credentialsError{err}
	}
	return keys, nil
}

// fromFile reads the file for each request, so new keys need no restart.
func (c *credentials) fromFile(ctx context.Context) (aws.Credentials, error) {
	profile, err := awsconfig.LoadSharedConfigProfile(ctx, "default", func(o *awsconfig.LoadSharedConfigOptions) {
		o.CredentialsFiles, o.ConfigFiles = []string{c.file}, []string{}
	})
	if err == nil && profile.Credentials.HasKeys() && profile.RoleARN == "" {
		return profile.Credentials, nil
	}
	// The SDK takes an unreadable file for an empty one. Its other errors are not shown, because they could quote a secret.
	data, err := textfile.ReadBytes(c.file, textfile.MaxBytes)
	if err != nil {
		return aws.Credentials{}, err
	}
	if text, _ := textfile.Decode(data, textfile.AsIs); !bytes.Equal(text, data) {
		return aws.Credentials{}, fmt.Errorf("%s begins with a byte order mark, which AWS's format does not allow; save it as UTF-8 without one", c.file)
	}
	return aws.Credentials{}, fmt.Errorf("%s needs a section [default] with aws_access_key_id and aws_secret_access_key, and no role_arn", c.file)
}

func (c *credentials) fromChain(ctx context.Context) (aws.Credentials, error) {
	chain, err := c.loadChain(ctx)
	if err != nil {
		return aws.Credentials{}, err
	}
	if c.logger != nil {
		// If a renewal fails, the SDK goes on with the old keys until they expire, and reports the cause only to this logger.
		ctx = middleware.SetLogger(ctx, logging.LoggerFunc(func(_ logging.Classification, format string, args ...any) {
			c.logger.Warn("problem with the credentials of the object store", "err", fmt.Sprintf(format, args...))
		}))
	}
	keys, err := chain.Retrieve(ctx)
	if errors.As(err, new(*processcreds.ProviderError)) { // its text can have the output of the command
		err = errors.New("the credential_process of the profile has failed")
	} else if err == nil && !keys.HasKeys() {
		err = errors.New("the keys are empty")
	}
	return keys, err
}

// forget makes the next request fetch its keys again, because the store has rejected them. It drops the whole chain: the SDK's
// InvalidateCredentials would keep the keys of a credential_process and of ~/.aws/credentials, which other programs renew.
func (c *credentials) forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.forgotAt) >= forgetPause {
		c.chain, c.forgotAt = nil, time.Now()
	}
}

func (c *credentials) loadChain(ctx context.Context) (aws.CredentialsProvider, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.chain == nil {
		// All requests wait for one renewal of the keys, which their contexts do not end. So it needs a limit of its own.
		client := awshttp.NewBuildableClient().WithTimeout(20 * time.Second)
		loaded, err := awsconfig.LoadDefaultConfig(ctx, awsconfig.WithRegion(c.region), awsconfig.WithLogger(logging.Nop{}),
			awsconfig.WithHTTPClient(client),
			awsconfig.WithEndpointCredentialOptions(func(o *endpointcreds.Options) { o.HTTPClient = client }))
		if err != nil {
			return nil, err
		}
		c.chain = loaded.Credentials
	}
	return c.chain, nil
}
