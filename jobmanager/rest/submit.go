package rest

import (
	"bufio"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime/multipart"
	"net/http"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
)

const (
	// maxHead is the size limit in bytes of the first part of a submission, which holds the job's
	// settings and the path of the snapshot to start from.
	maxHead = 1 << 20
	// maxPlan is the size limit in bytes of the job's plan. It is enough for about 100,000
	// operators.
	maxPlan = 16 << 20
)

// submit serves POST /jobs. It streams the binary to the Cluster without buffering it in memory or
// in a temporary file.
func (s *Server) submit(w http.ResponseWriter, r *http.Request) error {
	parts, err := formParts(r)
	if err != nil {
		return badSubmission("the body is not multipart/form-data: %v", err)
	}
	sub, err := s.readHead(parts)
	if err != nil {
		return err
	}
	if err := s.checkBinaryAllowed(r, sub.BinarySHA256[:]); err != nil {
		return err
	}
	if sub.Plan, err = readPart(parts, api.PartPlan, maxPlan); err != nil {
		return err
	}
	body, err := nextPart(parts, api.PartBinary)
	if err != nil {
		return err
	}
	sub.Binary = &sizedReader{r: &deadlineReader{r: body, c: http.NewResponseController(w)}, left: sub.BinarySize}
	resp, err := s.opts.Cluster.Submit(r.Context(), sub)
	if err != nil {
		return err
	}
	s.writeJSON(w, r, http.StatusAccepted, resp)
	return nil
}

// wrappedBody is the body of a request, read through another reader.
type wrappedBody struct {
	io.Reader
	io.Closer
}

// formParts is r.MultipartReader with a larger buffer. With the default buffer, every 4 KiB of a
// binary would cost a system call.
func formParts(r *http.Request) (*multipart.Reader, error) {
	r.Body = wrappedBody{bufio.NewReaderSize(r.Body, 256<<10), r.Body}
	return r.MultipartReader()
}

// readHead reads and validates the first part of a submission.
func (s *Server) readHead(parts *multipart.Reader) (*api.Submission, error) {
	b, err := readPart(parts, api.PartHead, maxHead)
	if err != nil {
		return nil, err
	}
	var head api.SubmissionHead
	if err := json.Unmarshal(b, &head); err != nil {
		return nil, badSubmission("part %s is not what was expected: %v", api.PartHead, err)
	}
	if err := job.ID(head.ID).Validate(); err != nil {
		return nil, badSubmission("%v", err)
	}
	sub := &api.Submission{
		ID:            head.ID,
		RandomID:      head.RandomID,
		Settings:      head.Settings,
		Restore:       head.Restore,
		ClientVersion: head.ClientVersion,
		GOARCH:        head.GOARCH,
		BinarySize:    head.BinarySize,
	}
	switch n, err := hex.Decode(sub.BinarySHA256[:], []byte(head.BinarySHA256[:min(len(head.BinarySHA256), 64)])); {
	case err != nil || n != sha256.Size || len(head.BinarySHA256) != 64:
		return nil, badSubmission("the binary's digest %q is not a SHA-256 in hex", head.BinarySHA256)
	case head.BinarySize <= 0:
		return nil, badSubmission("the binary has %d bytes", head.BinarySize)
	case head.BinarySize > s.opts.MaxBinary:
		return nil, api.NewError(api.ErrTooLarge, "BINARY_TOO_LARGE",
			fmt.Sprintf("the binary has %d bytes, at most %d are allowed (rest.server.max-content-length)",
				head.BinarySize, s.opts.MaxBinary))
	}
	return sub, nil
}

func badSubmission(format string, args ...any) error {
	return api.NewError(api.ErrInvalid, "BAD_SUBMISSION", fmt.Sprintf("submission: "+format, args...))
}

// nextPart returns the next part of a submission, which must have the given name.
func nextPart(parts *multipart.Reader, name string) (*multipart.Part, error) {
	p, err := parts.NextPart()
	if big := (*http.MaxBytesError)(nil); errors.As(err, &big) {
		return nil, err
	}
	switch {
	case err != nil:
		return nil, badSubmission("part %s is missing: %v", name, err)
	case p.FormName() != name:
		return nil, badSubmission("found part %q where %s is expected", p.FormName(), name)
	}
	return p, nil
}

// readPart reads the next part of a submission, which must have the given name and at most limit
// bytes.
func readPart(parts *multipart.Reader, name string, limit int64) ([]byte, error) {
	p, err := nextPart(parts, name)
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(io.LimitReader(p, limit+1))
	switch {
	case err != nil:
		return nil, badSubmission("read part %s: %v", name, err)
	case int64(len(b)) > limit:
		return nil, api.NewError(api.ErrTooLarge, "PART_TOO_LARGE",
			fmt.Sprintf("submission: part %s has more than %d bytes", name, limit))
	}
	return b, nil
}

// sizedReader reads a binary, and fails if its size differs from the announced size.
type sizedReader struct {
	r    io.Reader
	left int64
	err  error
}

// Read implements io.Reader.
func (c *sizedReader) Read(p []byte) (int, error) {
	if c.err != nil {
		return 0, c.err
	}
	n, err := c.r.Read(p)
	c.left -= int64(n)
	switch {
	case c.left < 0:
		err = badSubmission("the binary has more bytes than announced")
	case c.left > 0 && err == io.EOF:
		err = badSubmission("%d bytes of the binary are missing", c.left)
	}
	c.err = err
	return n, err
}

// deadlineReader renews the connection's deadlines while an upload is read. The upload may take any
// time as long as it makes progress.
type deadlineReader struct {
	r io.Reader
	c *http.ResponseController
	// extended is the time at which the deadlines were last renewed. They are not renewed on every
	// read, because that would cost as much as the read itself.
	extended time.Time
}

// Read implements io.Reader.
func (p *deadlineReader) Read(b []byte) (int, error) {
	if now := time.Now(); now.Sub(p.extended) > responseTimeout/100 {
		p.extended = now
		p.c.SetReadDeadline(now.Add(responseTimeout))
		p.c.SetWriteDeadline(now.Add(2 * responseTimeout)) // the response is written after the last read
	}
	return p.r.Read(b)
}
