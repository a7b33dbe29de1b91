package s3

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"strings"

	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go/encoding/httpbinding"

	"github.com/weirstream/weir/statebackend/objstore"
)

// At Amazon a staged object is a multipart upload that was not completed. Other servers complete an
// upload in several steps. If they are killed in between, MinIO has forgotten the parts, and
// versitygw reports success without an object. So on those servers a staged object is an object in
// a folder that stores do not list, and Publish copies it to its place.
//
// The copy and the deletion of the staged object are two steps. If a process dies between them and a
// consumer removes the copy, the bucket looks as if there had been none. So an empty object marks a
// copy that has begun, and a second copy is logged.

var _ objstore.Stager = (*Store)(nil)

// held is the folder for staged objects. Their keys end in held/tag/name.
const held = ".weir-held/"

// token has the information that Publish needs.
//
// NB: persisted in the state of sinks.
type token struct {
	Name string
	Key  string
	Mark string `json:",omitempty"` // the writer's tag; the name is part of stored state
	// ID is the id of the upload, and Parts are its parts.
	ID    string `json:",omitempty"`
	Parts []part `json:",omitempty"`
	// Held is the key of the staged object if there is no ID, and Size its length in bytes.
	Held string `json:",omitempty"`
	Size int64  `json:",omitempty"`
}

func (t token) String() string {
	b, err := json.Marshal(t)
	if err != nil {
		panic(fmt.Sprintf("weir: BUG: %v", err)) // it has texts and numbers
	}
	return string(b)
}

// begun returns the key of the object that marks a begun copy. Staged lists it under the token's
// name, so a sink removes it like other leftovers.
func (t token) begun() string {
	return strings.Replace(t.Held, held+t.Mark, held+t.Mark+".begun", 1)
}

func (s *Store) tokenOf(text string) (t token, err error) {
	if err := json.Unmarshal([]byte(text), &t); err != nil || t.Key == "" || t.ID == "" && t.Held == "" {
		return t, fmt.Errorf("%.100q is not the token of an object that is staged in S3 (%w)", text, err)
	}
	return t, nil
}

// Stage implements objstore.Stager.
func (s *Store) Stage(ctx context.Context, name string) (objstore.Staging, error) {
	if err := objstore.Begin(ctx, "stage", name); err != nil {
		return nil, err
	}
	w := &staging{writer: writer{s: s, ctx: ctx, name: name}, t: token{Name: name, Key: s.key(name)}}
	if !s.c.completes {
		w.t.Mark = newTag()
		w.name = held + w.t.Mark + "/" + name
		w.t.Held = s.key(w.name)
	}
	return w, nil
}

type staging struct {
	writer
	t token
}

// maxCopied is the largest number of bytes that S3 copies in one request.
const maxCopied = 5 << 30

// Keep implements objstore.Staging.
func (w *staging) Keep(ctx context.Context) (string, error) {
	if w.over {
		return "", objstore.EndedError(w.name)
	}
	if len(w.buf) == 0 {
		return "", fmt.Errorf("stage object %s: it is empty", w.t.Name)
	}
	w.ctx, w.t.Size = ctx, w.size()
	if w.t.Held != "" {
		if w.t.Size > maxCopied {
			return "", fmt.Errorf("stage object %s: it has %d bytes, and S3 copies at most %d: write smaller ones", w.t.Name, w.t.Size, int64(maxCopied))
		}
		if err := w.commit(ctx); err != nil {
			return "", err
		}
		return w.t.String(), nil
	}
	err := w.flush()
	w.over = true
	if w.up == nil {
		return "", err
	}
	if err == nil {
		err = w.up.sorted()
	}
	if err != nil {
		return "", errors.Join(err, w.up.abort())
	}
	w.t.Mark, w.t.ID, w.t.Parts = w.up.tag, w.up.id, w.up.parts
	return w.t.String(), nil
}

// Publish implements objstore.Stager.
func (s *Store) Publish(ctx context.Context, text string) error {
	t, err := s.tokenOf(text)
	if err != nil {
		return err
	}
	if t.Held != "" {
		err = s.copy(ctx, t)
	} else {
		_, err = (&upload{s: s, name: t.Name, key: t.Key, tag: t.Mark, id: t.ID, parts: t.Parts}).end(ctx)
	}
	if err != nil { // the object may have been published before; then it has this tag
		switch found, herr := s.tagOf(ctx, t.Key); {
		case herr == nil && found == t.Mark:
		case herr == nil:
			return fmt.Errorf("publish object %s: %w", t.Name, objstore.ErrExists)
		case missing(err) && !missing(herr): // it is unknown whether the object is lost or published
			return s.failed(ctx, "publish", t.Name, herr)
		case missing(err):
			return cmp.Or(s.release(ctx, t), s.failed(ctx, "publish", t.Name, err))
		default:
			return s.failed(ctx, "publish", t.Name, err)
		}
	}
	return s.release(ctx, t)
}

// release removes what was held for a token: the data first, because the mark must outlast it.
func (s *Store) release(ctx context.Context, t token) error {
	if t.Held == "" {
		return nil
	}
	for _, key := range []string{t.Held, t.begun()} {
		if err := s.remove(ctx, key); err != nil {
			return s.failed(ctx, "drop what was staged of", t.Name, err)
		}
	}
	return nil
}

// copy copies a staged object to its place, unless an earlier call has left it there.
func (s *Store) copy(ctx context.Context, t token) error {
	err := (&request{s: s}).put(ctx, t.begun(), t.Mark, strings.NewReader(""), 0, s.offer(), 0)
	again := statusOf(err) == http.StatusPreconditionFailed
	if again {
		var found string
		if found, err = s.tagOf(ctx, t.Key); err == nil && found == t.Mark {
			return nil
		}
	}
	if err != nil && !(again && missing(err)) {
		return err
	}
	r := &request{s: s, copied: t.Size, result: "Copy"}
	_, err = call(ctx, r, s.c.api.CopyObject, &sdk.CopyObjectInput{
		Bucket: &s.bucket, Key: &t.Key, CopySource: optional(httpbinding.EscapePath("/"+s.bucket+"/"+t.Held, false)),
		MetadataDirective: types.MetadataDirectiveReplace, Metadata: map[string]string{tagKey: t.Mark},
		ServerSideEncryption: s.c.encryption, SSEKMSKeyId: s.c.kmsKey,
	})
	if err == nil && (again || r.unsure) {
		objstore.NoteRepeat(ctx, "s3://"+s.bucket+"/"+t.Key)
	}
	return err
}

// NameOf implements objstore.Stager.
func (s *Store) NameOf(text string) (string, error) {
	t, err := s.tokenOf(text)
	return t.Name, err
}

// Unstage implements objstore.Stager.
func (s *Store) Unstage(ctx context.Context, text string) error {
	t, err := s.tokenOf(text)
	if err != nil {
		return err
	}
	if t.Held == "" {
		return s.abort(ctx, t.Key, t.ID)
	}
	return s.release(ctx, t)
}

// Staged implements objstore.Stager. It also returns unfinished uploads.
func (s *Store) Staged(ctx context.Context, prefix string) iter.Seq2[objstore.Staged, error] {
	return func(yield func(objstore.Staged, error) bool) {
		give := func(t token) bool {
			if rest, ok := strings.CutPrefix(t.Name, held); ok {
				t.Mark, t.Name, _ = strings.Cut(rest, "/")
			}
			return !strings.HasPrefix(t.Name, prefix) || objstore.ValidName(t.Name) != nil || yield(objstore.Staged{Name: t.Name, Token: t.String()}, nil)
		}
		half, err := s.halfUploads(ctx)
		for _, u := range half {
			if !give(u) {
				return
			}
		}
		if err == nil {
			if err = s.list(ctx, s.plain, held, func(o objstore.Info) bool {
				return give(token{Name: o.Name, Key: s.plain + o.Name, Held: s.plain + o.Name})
			}); err != nil {
				err = fmt.Errorf("list staged objects: %w", s.explain(ctx, err))
			}
		}
		if err != nil {
			yield(objstore.Staged{}, err)
		}
	}
}
