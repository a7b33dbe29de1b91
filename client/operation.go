package client

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strconv"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/backoff"
)

// Operation identifies an operation of the cluster; see api.Operation. The operation continues even
// if the client goes away.
type Operation struct {
	ID     string // the trigger id
	status string // path for querying the status, without the id
}

// SavepointOperation returns the savepoint or stop that was started with this trigger id.
func SavepointOperation(job, trigger string) Operation {
	return Operation{trigger, jobPath(job, "/savepoints/")}
}

// CheckpointOperation returns the checkpoint on demand that was started with this trigger id.
func CheckpointOperation(job, trigger string) Operation {
	return Operation{trigger, jobPath(job, "/checkpoints/")}
}

// RescaleOperation returns the rescale that was started with this trigger id.
func RescaleOperation(job, trigger string) Operation {
	return Operation{trigger, jobPath(job, "/rescaling/")}
}

// DisposalOperation returns the deletion of a savepoint that was started with this trigger id.
func DisposalOperation(trigger string) Operation {
	return Operation{trigger, "/savepoint-disposal/"}
}

// Savepoint starts a savepoint of a running job.
func (c *Client) Savepoint(ctx context.Context, job string, r api.SavepointRequest) (Operation, error) {
	r.TriggerID = cmp.Or(r.TriggerID, NewID())
	return c.start(ctx, "POST", jobPath(job, "/savepoints"), SavepointOperation(job, r.TriggerID), r)
}

// Stop starts a savepoint after which the job is FINISHED.
func (c *Client) Stop(ctx context.Context, job string, r api.StopRequest) (Operation, error) {
	r.TriggerID = cmp.Or(r.TriggerID, NewID())
	return c.start(ctx, "POST", jobPath(job, "/stop"), SavepointOperation(job, r.TriggerID), r)
}

// Withdraw gives up a savepoint, a stop or a checkpoint, which then has failed with the code
// WITHDRAWN. It may be repeated. The error is api.ErrConflict if it is too late.
func (c *Client) Withdraw(ctx context.Context, job, trigger string) error {
	return c.do(ctx, "DELETE", jobPath(job, "/savepoints/")+url.PathEscape(trigger), nil, new(api.Withdrawn))
}

// WithdrawSavepoints withdraws all savepoints of a job that are in progress.
func (c *Client) WithdrawSavepoints(ctx context.Context, job string) (w api.Withdrawn, err error) {
	err = c.do(ctx, "DELETE", jobPath(job, "/savepoints"), nil, &w)
	return w, err
}

// WithdrawStop withdraws the stop of a job, if one is in progress.
func (c *Client) WithdrawStop(ctx context.Context, job string) (w api.Withdrawn, err error) {
	err = c.do(ctx, "DELETE", jobPath(job, "/stop"), nil, &w)
	return w, err
}

// Checkpoint starts a checkpoint of a running job.
func (c *Client) Checkpoint(ctx context.Context, job string, r api.CheckpointRequest) (Operation, error) {
	r.TriggerID = cmp.Or(r.TriggerID, NewID())
	return c.start(ctx, "POST", jobPath(job, "/checkpoints"), CheckpointOperation(job, r.TriggerID), r)
}

// Rescale starts to change the parallelism of a running job.
func (c *Client) Rescale(ctx context.Context, job string, r api.RescaleRequest) (Operation, error) {
	r.TriggerID = cmp.Or(r.TriggerID, NewID())
	return c.start(ctx, "PATCH", jobPath(job, "/rescaling"), RescaleOperation(job, r.TriggerID), r)
}

// Dispose starts to delete a savepoint.
func (c *Client) Dispose(ctx context.Context, r api.DisposalRequest) (Operation, error) {
	r.TriggerID = cmp.Or(r.TriggerID, NewID())
	return c.start(ctx, "POST", "/savepoint-disposal", DisposalOperation(r.TriggerID), r)
}

func jobPath(job, rest string) string { return "/jobs/" + url.PathEscape(job) + rest }

// start sends a request that starts an operation. The request contains the trigger id, so repeating
// it does not start another operation.
func (c *Client) start(ctx context.Context, method, path string, o Operation, request any) (Operation, error) {
	b, err := jsonBody(request)
	if err != nil {
		return Operation{}, err
	}
	var resp api.Triggered
	if err := c.do(ctx, method, path, b, &resp); err != nil {
		return Operation{}, err
	}
	if resp.RequestID == "" {
		c.mu.Lock()
		defer c.mu.Unlock()
		return Operation{}, unexpectedResponse(c.bases[0],
			fmt.Sprintf("its response to %s %s has no request-id", method, path))
	}
	o.ID = resp.RequestID
	return o, nil
}

// jsonBody returns request as the body of a small request.
func jsonBody(request any) (*body, error) {
	text, err := json.Marshal(request)
	if err != nil {
		return nil, fmt.Errorf("encode %T: %w", request, err)
	}
	return &body{contentType: "application/json", small: true, open: func() io.ReadCloser {
		return io.NopCloser(bytes.NewReader(text))
	}}, nil
}

// Look returns the status of an operation.
func (c *Client) Look(ctx context.Context, o Operation) (*api.Operation, error) {
	now := new(api.Operation)
	if err := c.get(ctx, o.status+url.PathEscape(o.ID), now); err != nil {
		return nil, err
	}
	return now, nil
}

// Watch polls at an interval that grows from minPollInterval to maxPollInterval.
const (
	minPollInterval = 20 * time.Millisecond
	maxPollInterval = 500 * time.Millisecond
)

// Watch waits until an operation has ended, and returns its result. It reports progress to
// onProgress, which may be nil. While there is no leader, Watch waits for the next one, which
// continues the operation. Cancelling ctx does not cancel the operation.
func (c *Client) Watch(
	ctx context.Context, o Operation, onProgress func(api.OperationProgress),
) (*api.OperationResult, error) {
	poll, lastNotice := backoff.Backoff{Initial: minPollInterval, Max: maxPollInterval, Multiplier: 1.5}, ""
	for {
		now, err := c.Look(ctx, o)
		switch {
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case errors.Is(err, api.ErrUnavailable):
			if line := err.Error(); line != lastNotice && c.opts.Notice != nil {
				lastNotice = line
				c.opts.Notice(line + "; waiting")
			}
		case err != nil:
			return nil, err
		default:
			lastNotice = ""
			if result, ended, err := now.Ended(); ended {
				return result, err
			}
			if onProgress != nil {
				onProgress(now.Progress)
			}
		}
		if err := poll.Wait(ctx); err != nil {
			return nil, err
		}
	}
}

// CheckpointConfig returns the settings for a job's checkpoints.
func (c *Client) CheckpointConfig(ctx context.Context, job string) (cfg api.CheckpointConfig, err error) {
	err = c.get(ctx, jobPath(job, "/checkpoints/config"), &cfg)
	return cfg, err
}

// CheckpointDetails returns a checkpoint with the stats of each subtask.
func (c *Client) CheckpointDetails(ctx context.Context, job string, id uint64) (*api.CheckpointDetails, error) {
	d := new(api.CheckpointDetails)
	if err := c.get(ctx, jobPath(job, "/checkpoints/details/")+strconv.FormatUint(id, 10)+"/describe", d); err != nil {
		return nil, err
	}
	return d, nil
}
