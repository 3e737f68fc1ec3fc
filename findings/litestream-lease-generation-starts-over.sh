#!/usr/bin/env bash
# Topic: Leader election
# litestream 0.5.18: the generation of a lease restarts at 1 after each release.
#
# Expected by most people: each new holder of the lease gets a higher generation. So the generation
# can serve as a fencing token: a storage rejects writes with a lower generation than it has seen.
#
# Observed: the generation increases if the previous holder has died. If the previous holder has
# released the lease, as in every orderly restart, the next holder gets generation 1. The storage
# has seen 2, and rejects the only holder.
#
# Source: ReleaseLease in s3/leaser.go deletes the object that contains the generation.
# AcquireLease starts at 1 if there is no object. Instead of releasing the lease, renew it with a
# negative TTL.
set -euo pipefail

version=v0.5.18
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >lease_test.go <<'GO'
package finding

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go"
	"github.com/benbjohnson/litestream"
	leaser "github.com/benbjohnson/litestream/s3"
)

// A bucket has the conditional writes of S3, for one object.
type bucket struct {
	data    []byte
	version int
}

func (b *bucket) etag() string { return fmt.Sprint(b.version) }

func (b *bucket) check(ifMatch, ifNoneMatch *string) error {
	if ifMatch != nil && (b.data == nil || *ifMatch != b.etag()) || ifNoneMatch != nil && b.data != nil {
		return &smithy.GenericAPIError{Code: "PreconditionFailed"}
	}
	return nil
}

func (b *bucket) GetObject(
	context.Context, *s3.GetObjectInput, ...func(*s3.Options),
) (*s3.GetObjectOutput, error) {
	if b.data == nil {
		return nil, &types.NoSuchKey{}
	}
	return &s3.GetObjectOutput{Body: io.NopCloser(bytes.NewReader(b.data)), ETag: aws.String(b.etag())}, nil
}

func (b *bucket) PutObject(
	_ context.Context, input *s3.PutObjectInput, _ ...func(*s3.Options),
) (*s3.PutObjectOutput, error) {
	if err := b.check(input.IfMatch, input.IfNoneMatch); err != nil {
		return nil, err
	}
	data, err := io.ReadAll(input.Body)
	b.data = data
	b.version++
	return &s3.PutObjectOutput{ETag: aws.String(b.etag())}, err
}

func (b *bucket) DeleteObject(
	_ context.Context, input *s3.DeleteObjectInput, _ ...func(*s3.Options),
) (*s3.DeleteObjectOutput, error) {
	if err := b.check(input.IfMatch, nil); err != nil {
		return nil, err
	}
	b.data = nil
	return &s3.DeleteObjectOutput{}, nil
}

func TestLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		storage := new(bucket)
		acquire := func(name string) (*leaser.Leaser, *litestream.Lease) {
			l := leaser.NewLeaser()
			l.SetClient(storage)
			l.Owner = name
			lease, err := l.AcquireLease(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			fmt.Printf("%s has generation %d\n", name, lease.Generation)
			return l, lease
		}
		acquire("the first holder")
		time.Sleep(time.Minute)
		l, lease := acquire("the next one, after it died,")
		if err := l.ReleaseLease(t.Context(), lease); err != nil {
			t.Fatal(err)
		}
		l, lease = acquire("the next one, after a release,")
		l.TTL = -time.Second
		if _, err := l.RenewLease(t.Context(), lease); err != nil {
			t.Fatal(err)
		}
		acquire("the next one, after a negative TTL,")
	})
}
GO
go mod init finding >/dev/null 2>&1
go get "github.com/benbjohnson/litestream@$version" >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
echo "litestream $version"
output=$(go test -vet=off -count=1 -v . | grep generation) || { go test -vet=off .; exit 1; }
echo "$output"
expected='the first holder has generation 1
the next one, after it died, has generation 2
the next one, after a release, has generation 1
the next one, after a negative TTL, has generation 2'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
