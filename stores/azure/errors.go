package azure

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/runtime"
	"github.com/Azure/azure-sdk-for-go/sdk/azidentity"

	"github.com/weirstream/weir/internal/base/network"
	"github.com/weirstream/weir/statebackend/objstore"
)

// failure is an error of one line that matches kind. It does not wrap the SDK's error, whose text
// may contain a SAS.
type failure struct {
	text string
	kind error // nil if a later request may succeed
}

func (f failure) Error() string { return f.text }

func (f failure) Unwrap() error { return f.kind }

// tokenError is the error of a credential that has returned no token.
type tokenError struct{ error }

// status returns the HTTP status and Azure's error code in an error of the SDK, or zero values if
// there was no response.
func status(err error) (int, string) {
	if e, ok := errors.AsType[*azcore.ResponseError](err); ok {
		return e.StatusCode, e.ErrorCode
	}
	return 0, ""
}

// explain converts an error of the SDK to one that blob.Bucket specifies. It returns nil for nil.
func (b *bucket) explain(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*azcore.ResponseError](err); ok {
		return b.explainResponse(e)
	}
	if cause := context.Cause(ctx); cause != nil {
		return fmt.Errorf("no response from %s: %w", b.endpoint, cause)
	}
	if e, ok := errors.AsType[tokenError](err); ok {
		f := failure{kind: fs.ErrPermission, text: fmt.Sprintf("no token for account %s: %.900s: "+
			"give the process a workload or managed identity, or set AZURE_STORAGE_KEY", b.account, oneLine(e.Error()))}
		if failed, ok := errors.AsType[*azidentity.AuthenticationFailedError](e.error); ok &&
			(failed.RawResponse == nil || isTransient(failed.RawResponse, nil)) {
			f.kind = nil
		}
		return f
	}
	if e, ok := errors.AsType[*url.Error](err); ok {
		err = e.Err // without the URL
	}
	f := failure{text: fmt.Sprintf("no response from %s: %s", b.endpoint, oneLine(err.Error()))}
	if network.TLSRefused(err) {
		f.kind = fs.ErrPermission
	}
	return f
}

func (b *bucket) explainResponse(e *azcore.ResponseError) error {
	var kind error
	var advice string
	if e.StatusCode == http.StatusUnauthorized || e.StatusCode == http.StatusForbidden {
		kind, advice = fs.ErrPermission, "check the credentials and this host's clock"
	}
	switch e.ErrorCode {
	case "BlobNotFound", "PathNotFound":
		return objstore.ErrNotFound
	case "ContainerNotFound":
		kind = fs.ErrPermission // as for S3: a new job fails immediately
		advice = fmt.Sprintf("create it with `az storage container create --account-name %s --name %s`", b.account, b.name)
	case "BlobArchived", "BlobBeingRehydrated":
		kind, advice = errors.ErrUnsupported, "rehydrate it with `az storage blob set-tier`, and start the job again"
	case "AuthorizationPermissionMismatch":
		advice = "an identity needs the role Storage Blob Data Contributor, and a SAS the permissions rwdl"
	case "AuthorizationFailure", "AuthorizationSourceIPMismatch":
		advice = "check that the account's firewall admits this host"
	}
	text := fmt.Sprintf("container %s of account %s: %d %s", b.name, b.account, e.StatusCode, e.ErrorCode)
	for _, more := range []string{reason(e.RawResponse), advice} {
		if more != "" {
			text += ": " + more
		}
	}
	return failure{text, kind}
}

// reason returns the server's explanation in the body of an error response.
func reason(r *http.Response) string {
	var body struct{ Message, AuthenticationErrorDetail string }
	if b, err := runtime.Payload(r); err != nil || xml.Unmarshal(b, &body) != nil {
		return ""
	}
	text, _, _ := strings.Cut(body.Message, "\n") // the other lines are the request's id and time
	// The detail says that a SAS has expired or a clock is wrong, unless it quotes the request.
	if detail := body.AuthenticationErrorDetail; !strings.Contains(strings.ToLower(detail), "string to sign") {
		text += " " + detail
	}
	return fmt.Sprintf("%.500s", strings.TrimSuffix(oneLine(text), "."))
}

func oneLine(s string) string { return strings.Join(strings.Fields(s), " ") }
