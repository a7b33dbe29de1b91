package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/config"
)

func (c *cli) rescaleCommand() *cobra.Command {
	var f operationFlags
	var parallelism string
	var fewer, noFetch bool
	cmd := &cobra.Command{
		Use: "rescale JOB [-p N] [uid=N…]", Short: "Change the parallelism of a running job",
		Long: `Change the parallelism of a running job: with -p that of all operators that set none, with uid=N that of
one operator. The job keeps running while its next hosts fetch its state. Then it takes a checkpoint and
continues from it. The fetch ends in time for --timeout. Another rescale replaces one that is fetching.`,
		Example: "  weir rescale orders -p 8\n  weir rescale orders parse=2 count=16",
		Args:    cobra.ArbitraryArgs, ValidArgsFunction: c.completeJobs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return exactArgs("JOB")(cmd, args)
			}
			r, err := rescaleRequest(parallelism, args[1:])
			if err != nil {
				return err
			}
			r.Fewer = fewer
			return c.rescale(cmd.Context(), f, args[0], r, noFetch)
		},
	}
	f.add(cmd)
	addNoFetch(cmd, &noFetch)
	cmd.Flags().StringVarP(&parallelism, "parallelism", "p", "", "parallelism `N` of operators that set none")
	cmd.Flags().BoolVar(&fewer, "fewer", false,
		"if slots are missing after 10 s, do not fail: run with fewer subtasks, and scale up when slots are free")
	return cmd
}

// rescaleRequest builds a request from -p and the uid=N arguments.
func rescaleRequest(parallelism string, pairs []string) (r api.RescaleRequest, err error) {
	if parallelism != "" {
		if r.Parallelism, err = parseParallelism("-p", parallelism); err != nil {
			return r, err
		}
	}
	for _, p := range pairs {
		at := strings.LastIndexByte(p, '=')
		if at <= 0 {
			return r, usage(fmt.Sprintf("%q is not of the form uid=N", p), advice.Help("rescale").String())
		}
		n, err := parseParallelism(p[:at]+"=", p[at+1:])
		if err != nil {
			return r, err
		}
		if old, twice := r.Operators[p[:at]]; twice && old != n {
			return r, usage(fmt.Sprintf("operator %q is given twice, as %d and %d", p[:at], old, n))
		}
		if r.Operators == nil {
			r.Operators = map[string]int{}
		}
		r.Operators[p[:at]] = n
	}
	if r.Parallelism == 0 && len(r.Operators) == 0 {
		return r, usage("a rescale needs a parallelism: -p N, or uid=N", advice.Help("rescale").String())
	}
	return r, nil
}

// parseParallelism parses a parallelism, which must be within the limits of parallelism.default.
func parseParallelism(flag, typed string) (int, error) {
	n, err := config.Parallelism.Parse(typed)
	if err != nil {
		if _, whole := strconv.Atoi(typed); whole != nil {
			return 0, usage(fmt.Sprintf("%s%s is not a whole number", withSeparator(flag), typed))
		}
		return 0, usage(fmt.Sprintf("%s%s is not possible", withSeparator(flag), typed), "1 to 32768")
	}
	return n, nil
}

// withSeparator returns flag as it is written before a value: "-p " with a space, "uid=" without.
func withSeparator(flag string) string {
	if strings.HasSuffix(flag, "=") {
		return flag
	}
	return flag + " "
}

// rescaleWords returns the last words of a command that gives operators a parallelism.
func rescaleWords(operators map[string]int) (words []string) {
	for _, uid := range slices.Sorted(maps.Keys(operators)) {
		words = append(words, fmt.Sprintf("%s=%d", uid, operators[uid]))
	}
	if slices.ContainsFunc(words, func(w string) bool { return w[0] == '-' }) {
		return slices.Insert(words, 0, "--")
	}
	return words
}

func (c *cli) rescale(ctx context.Context, f operationFlags, ref string, r api.RescaleRequest, noFetch bool) error {
	var args []string
	if r.Parallelism > 0 {
		args = append(args, "-p", strconv.Itoa(r.Parallelism))
	}
	if r.Fewer {
		args = append(args, "--fewer")
	}
	args = append(args, rescaleWords(r.Operators)...)
	return c.runJobOperation(ctx, f, ref, jobOperation{
		name: "rescale", command: "rescale", args: args, changesState: true, byID: client.RescaleOperation,
		start: func(ctx context.Context, cl *client.Client, job, trigger string) (client.Operation, error) {
			r.TriggerID, r.FetchTimeoutMS = trigger, fetchTimeoutMS(ctx, noFetch)
			return cl.Rescale(ctx, job, r)
		},
		summary: func(j *api.Job, _ *operationOutput, _ string) string {
			return fmt.Sprintf("job %q is rescaled: %s, parallelism %d", j.Name, stateLine(j), j.Parallelism)
		},
	})
}
