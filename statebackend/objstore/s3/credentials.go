package s3

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
)

// credentialsAge is how long credentials without an expiry are used before they are read again,
// because files with credentials are replaced while jobs run.
const credentialsAge = 5 * time.Minute

// chain reads the usual sources of credentials: environment, shared files, web identity, container,
// instance. The SDK's own chain would keep the contents of files for the life of the process.
type chain struct {
	region string // of STS, which issues the credentials of a role
	last   atomic.Pointer[aws.Credentials]
}

// Retrieve implements aws.CredentialsProvider. If the sources fail, it returns the previous
// credentials, which may still be valid.
func (c *chain) Retrieve(ctx context.Context) (keys aws.Credentials, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	cfg, err := config.LoadDefaultConfig(ctx, config.WithRegion(c.region))
	if err == nil {
		keys, err = cfg.Credentials.Retrieve(ctx)
	}
	if err != nil {
		if last := c.last.Load(); last != nil {
			return *last, nil
		}
		return keys, &credentialsError{err}
	}
	if !keys.CanExpire {
		keys.CanExpire, keys.Expires = true, time.Now().Add(credentialsAge)
	}
	c.last.Store(&keys)
	return keys, nil
}

// key returns the public part of the credentials, for messages.
func (c *chain) key() string {
	if last := c.last.Load(); last != nil {
		return last.AccessKeyID
	}
	return ""
}

// credentialsError means that there are no credentials. It hides its cause, which may be the
// response of another service, from the code that interprets the responses of S3.
type credentialsError struct{ cause error }

func (e *credentialsError) Error() string {
	return "there are no credentials for S3: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or what else AWS's programs read, for JobManager and TaskManagers (" + oneLine(e.cause.Error()) + ")"
}
