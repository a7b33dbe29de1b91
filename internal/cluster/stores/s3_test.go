package stores

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/statebackend/objstore"
)

// The encryption settings of each of Flink's S3 file systems reach the server.
func TestS3Encryption(t *testing.T) {
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_EC2_METADATA_DISABLED": "true",
		"AWS_CONFIG_FILE": os.DevNull, "AWS_REQUEST_CHECKSUM_CALCULATION": "when_required",
	} {
		t.Setenv(name, value)
	}
	got := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		got <- r.Header.Get("X-Amz-Server-Side-Encryption") + " " + r.Header.Get("X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id")
	}))
	defer server.Close()
	write := func(settings string) error {
		l := config.Layer{Origin: "test", Values: map[string]string{"s3.endpoint": server.URL}}
		for pair := range strings.FieldsSeq(settings) {
			key, value, _ := strings.Cut(pair, "=")
			l.Values[key] = value
		}
		e, err := config.Resolve(l)
		if err == nil {
			err = Use(e.Given())
		}
		if err != nil {
			return err
		}
		s, err := objstore.Parse("s3://weir")
		if err != nil {
			return err
		}
		return objstore.Put(t.Context(), s, "x", strings.NewReader("x"))
	}
	for settings, want := range map[string]string{
		"s3.sse.type=sse-kms s3.sse.kms.key-id=k":             "aws:kms k",
		"s3.sse.type=KMS s3.sse.kms-key-id=k":                 "aws:kms k",
		"s3.encryption.algorithm=SSE-KMS s3.encryption.key=k": "aws:kms k",
		"s3.server-side-encryption-algorithm=AES256":          "AES256 ",
	} {
		if err := write(settings); err != nil {
			t.Errorf("%s: %v", settings, err)
		} else if header := <-got; header != want {
			t.Errorf("%s: the server gets %q, want %q", settings, header, want)
		}
	}
	for settings, want := range map[string]string{
		"s3.sse.kms.key-id=k": "set s3.sse.type=sse-kms",
		"s3.sse.enabled=true": "use s3.sse.type",
		"s3.encryption.algorithm=SSE-C s3.encryption.key=a-secret": "one of none, sse-s3, sse-kms",
	} {
		if err := write(settings); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "a-secret") {
			t.Errorf("%s: %v, want %q", settings, err, want)
		}
	}
}
