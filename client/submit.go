package client

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime/multipart"
	"net/url"
	"os"
	"path"

	"github.com/weirstream/weir/client/api"
)

// Submission is a job to submit.
type Submission struct {
	// ID is the id of the job; "" generates one. The cluster accepts each id only once, so a
	// submission is safe to repeat.
	ID            string
	Binary        string            // path of the job binary
	Plan          []byte            // the encoded plan, exactly as the binary wrote it
	Settings      map[string]string // settings from -D and -p, with aliases resolved
	Restore       api.Restore       // without a Path the job starts without state
	ClientVersion string
	GOARCH        string
	// Progress, if set, is called during the upload with the bytes sent and the total. It is never
	// called concurrently, nor after Submit has returned.
	Progress func(sent, of int64)
}

// Submit submits a job. It returns the job's id and any warnings once the cluster has persisted the
// job.
func (c *Client) Submit(ctx context.Context, s Submission) (api.Submitted, error) {
	var none api.Submitted
	random := s.ID == ""
	if random {
		s.ID = NewID()
	}
	size, sum, err := digest(s.Binary)
	if err != nil {
		return none, err
	}
	if err := c.switchToLeader(ctx); err != nil {
		return none, err
	}
	head, err := json.Marshal(api.SubmissionHead{
		ID:            s.ID,
		RandomID:      random,
		Settings:      s.Settings,
		Restore:       s.Restore,
		ClientVersion: s.ClientVersion,
		GOARCH:        s.GOARCH,
		BinarySize:    size,
		BinarySHA256:  hex.EncodeToString(sum),
	})
	if err != nil {
		return none, fmt.Errorf("encode submission: %w", err)
	}
	var resp api.Submitted
	write := func(m *multipart.Writer) error { return s.write(m, head, size) }
	if err := c.sendForm(ctx, "/jobs", write, &resp); err != nil {
		return none, err
	}
	return resp, nil
}

// Upload uploads a job binary to be run later, and returns its id. The cluster keeps the binary
// under the given name until DeleteUpload is called.
func (c *Client) Upload(ctx context.Context, binary, name string, progress func(sent, of int64)) (id string, err error) {
	st, err := os.Stat(binary)
	if err != nil {
		return "", fmt.Errorf("read job binary: %w", err)
	}
	if err := c.switchToLeader(ctx); err != nil {
		return "", err
	}
	var resp struct{ Filename string }
	err = c.sendForm(ctx, "/jars/upload", func(m *multipart.Writer) error {
		return writeBinary(m, name, binary, st.Size(), progress)
	}, &resp)
	return path.Base(resp.Filename), err
}

// DeleteUpload deletes an uploaded job binary. Jobs that were started from it keep their own copy.
func (c *Client) DeleteUpload(ctx context.Context, id string) error {
	return c.do(ctx, "DELETE", "/jars/"+url.PathEscape(id), nil, nil)
}

// sendForm posts a multipart form to the path to. It calls write once per try to produce the form's
// parts.
func (c *Client) sendForm(ctx context.Context, to string, write func(*multipart.Writer) error, resp any) error {
	boundary := multipart.NewWriter(io.Discard).Boundary()
	// end stops the writer of the previous try, so that two writers never report progress
	// concurrently.
	end := func() {}
	b := &body{contentType: "multipart/form-data; boundary=" + boundary, open: func() io.ReadCloser {
		end()
		r, w := io.Pipe()
		written := make(chan struct{})
		go func() {
			defer close(written)
			m := multipart.NewWriter(w)
			err := m.SetBoundary(boundary)
			if err == nil {
				err = write(m)
			}
			if err == nil {
				err = m.Close()
			}
			w.CloseWithError(err)
		}()
		end = func() { r.Close(); <-written }
		return r
	}}
	defer func() { end() }()
	return c.do(ctx, "POST", to, b, resp)
}

// switchToLeader points the client at the leader, so that a large binary is not sent to a standby
// first.
func (c *Client) switchToLeader(ctx context.Context) error {
	l, err := c.Leader(ctx)
	if err != nil || l.Self || l.RESTAddress == "" {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if scheme, _, ok := cutScheme(c.mu.base); ok {
		c.mu.base = scheme + "://" + l.RESTAddress
	}
	return nil
}

func cutScheme(base string) (scheme, rest string, ok bool) {
	for _, s := range []string{"http", "https"} {
		if len(base) > len(s)+3 && base[:len(s)+3] == s+"://" {
			return s, base[len(s)+3:], true
		}
	}
	return "", base, false
}

// write writes the parts of a submission.
func (s *Submission) write(m *multipart.Writer, head []byte, size int64) error {
	for _, p := range []struct {
		name    string
		content []byte
	}{{api.PartHead, head}, {api.PartPlan, s.Plan}} {
		part, err := m.CreateFormField(p.name)
		if err == nil {
			_, err = part.Write(p.content)
		}
		if err != nil {
			return err
		}
	}
	return writeBinary(m, "binary", s.Binary, size, s.Progress)
}

// writeBinary writes the job binary at the path file as a form part. size is only used for
// reporting progress.
func writeBinary(m *multipart.Writer, name, file string, size int64, progress func(sent, of int64)) error {
	part, err := m.CreateFormFile(api.PartBinary, name)
	if err != nil {
		return err
	}
	f, err := os.Open(file)
	if err != nil {
		return fmt.Errorf("read job binary: %w", err)
	}
	defer f.Close()
	if _, err := io.Copy(part, &progressReader{r: f, of: size, report: progress}); err != nil {
		return fmt.Errorf("send job binary %s: %w", file, err)
	}
	return nil
}

// progressReader reports how many bytes have been read from r.
type progressReader struct {
	r        io.Reader
	sent, of int64
	report   func(sent, of int64)
}

// Read implements io.Reader.
func (c *progressReader) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.sent += int64(n)
	if c.report != nil && n > 0 {
		c.report(c.sent, c.of)
	}
	return n, err
}

// NewID returns a random id for a job or an operation.
func NewID() string {
	var b [16]byte
	rand.Read(b[:])
	return hex.EncodeToString(b[:])
}

// digest returns the size and SHA-256 of a file.
func digest(path string) (int64, []byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, nil, fmt.Errorf("read job binary: %w", err)
	}
	defer f.Close()
	h := sha256.New()
	n, err := io.Copy(h, f)
	if err == nil && n == 0 {
		err = errors.New("it is empty")
	}
	if err != nil {
		return 0, nil, fmt.Errorf("read job binary %s: %w", path, err)
	}
	return n, h.Sum(nil), nil
}
