package main

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"runtime"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/jobbinary"
)

// This file gives a cluster the program of one request.

// buildFor builds the package or opens the binary that target names, for the architecture of a cluster
// that accepts programs from this command. The caller removes the program.
func (c *cli) buildFor(ctx context.Context, cl *client.Client, target string) (jobbinary.Program, error) {
	o, err := cl.Overview(ctx)
	if err == nil {
		err = checkClusterVersion(o)
	}
	if err != nil {
		return jobbinary.Program{}, err
	}
	return jobbinary.Prepare(ctx, target, cmp.Or(o.GOARCH, runtime.GOARCH), c.say)
}

// sendProgram uploads the binary of the program that the user calls name. The caller passes the id to
// deleteProgram when its request has been answered.
func (c *cli) sendProgram(ctx context.Context, cl *client.Client, binary, name string) (id string, _ error) {
	b := c.newBar("sending " + name)
	defer b.finish()
	return cl.Upload(ctx, binary, filepath.Base(name), b.bytes)
}

// sendTarget is sendProgram for the value of --program, which it builds first.
func (c *cli) sendTarget(ctx context.Context, cl *client.Client, target string) (id string, _ error) {
	if err := jobbinary.CheckTarget(target); err != nil {
		return "", err
	}
	p, err := c.buildFor(ctx, cl, target)
	if err != nil {
		return "", err
	}
	defer p.Remove()
	return c.sendProgram(ctx, cl, p.Binary, target)
}

// deleteProgram deletes an upload. A job that has the program keeps it.
func (c *cli) deleteProgram(ctx context.Context, cl *client.Client, id string) {
	if err := cl.DeleteUpload(context.WithoutCancel(ctx), id); err != nil && !errors.Is(err, api.ErrNotFound) {
		c.warn("the uploaded program is left on the cluster, as " + id + ": " + firstLine(err.Error()))
	}
}
