package client

import (
	"cmp"
	"context"
	"net/url"
	"strconv"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/savepoint"
)

// Snapshots returns the savepoints and checkpoints that jobs can be started from, newest first.
func (c *Client) Snapshots(ctx context.Context) (all api.Snapshots, err error) {
	err = c.get(ctx, "/snapshots", &all)
	return all, err
}

// DescribeSnapshot describes the snapshot at path. The snapshot is read by the JobManager, not by
// the client.
func (c *Client) DescribeSnapshot(ctx context.Context, path string) (d savepoint.Description, err error) {
	err = c.get(ctx, "/snapshots/describe?"+url.Values{"path": {path}}.Encode(), &d)
	return d, err
}

// DiffSnapshots compares two snapshots. They are read by the JobManager, not by the client.
func (c *Client) DiffSnapshots(ctx context.Context, from, to string) (d savepoint.Difference, err error) {
	err = c.get(ctx, "/snapshots/diff?"+url.Values{"from": {from}, "to": {to}}.Encode(), &d)
	return d, err
}

// DiffEntries returns the first entries in which two snapshots differ, and counts all of them.
func (c *Client) DiffEntries(ctx context.Context, from, to string, q api.EntryQuery) (d api.EntryChanges, err error) {
	err = c.get(ctx, "/snapshots/diff/entries?"+entryQuery(q, url.Values{"from": {from}, "to": {to}}), &d)
	return d, err
}

// KeyHistory returns the state of a key in each retained snapshot of a job and of the other jobs of
// its lineage. q needs an operator and a key.
func (c *Client) KeyHistory(ctx context.Context, id string, q api.EntryQuery) (h api.KeyHistory, err error) {
	err = c.get(ctx, "/snapshots/history?"+entryQuery(q, url.Values{"job": {id}}), &h)
	return h, err
}

// LargestKeys returns the keys with the most state in the snapshot at path.
func (c *Client) LargestKeys(ctx context.Context, path string, q api.EntryQuery) (l api.LargestKeys, err error) {
	err = c.get(ctx, "/snapshots/largest?"+entryQuery(q, url.Values{"path": {path}}), &l)
	return l, err
}

// entryQuery returns the query string that has the parameters of q and those in v.
func entryQuery(q api.EntryQuery, v url.Values) string {
	for name, value := range map[string]string{"operator": q.Operator, "state": q.State, "key": q.Key} {
		if value != "" {
			v.Set(name, value)
		}
	}
	if q.Limit != 0 {
		v.Set("limit", strconv.Itoa(q.Limit))
	}
	return v.Encode()
}

// VerificationOperation returns the verification of a snapshot that was started with this trigger
// id.
func VerificationOperation(trigger string) Operation {
	return Operation{trigger, "/snapshots/verify/"}
}

// VerifySnapshot starts an operation in which the JobManager reads every byte of a snapshot. The
// operation's result contains a Verification.
func (c *Client) VerifySnapshot(ctx context.Context, r api.VerificationRequest) (Operation, error) {
	r.TriggerID = cmp.Or(r.TriggerID, NewID())
	return c.start(ctx, "POST", "/snapshots/verify", VerificationOperation(r.TriggerID), r)
}

// CheckStart is a dry run of Start. It reports how the job's state would be restored if the job
// ended now.
func (c *Client) CheckStart(ctx context.Context, id string, r api.StartRequest) (check api.StartCheck, err error) {
	b, err := jsonBody(r)
	if err != nil {
		return check, err
	}
	b.small = r.Recovery == nil // as in Start
	err = c.do(ctx, "POST", jobPath(id, "/start/check"), b, &check)
	return check, err
}

// Uploads returns the job binaries that were uploaded, newest first.
func (c *Client) Uploads(ctx context.Context) ([]api.UploadedBinary, error) {
	var all api.Uploads
	err := c.get(ctx, "/uploads", &all)
	return all.Uploads, err
}

// JobSettings returns the effective settings of a job, with their origins.
func (c *Client) JobSettings(ctx context.Context, id string) ([]api.Setting, error) {
	var all api.JobSettings
	err := c.get(ctx, jobPath(id, "/settings"), &all)
	return all.Settings, err
}
