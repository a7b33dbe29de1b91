package main

import (
	"github.com/spf13/pflag"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/snapshot"
)

func addSkipDamaged(fl *pflag.FlagSet, skip *bool) {
	fl.BoolVar(skip, "skip-damaged", false, "leave out the key groups that damaged files have, with all state of their keys")
}

// warnOfLost names the key groups that the result of a command lacks. what is that result.
func (c *cli) warnOfLost(what string, all []snapshot.Lost) {
	for _, l := range all {
		c.warn(printable(what + " lacks the keys of " + l.String() + ", which were damaged; a job starts these keys without state"))
		c.say(printable(advice.ShowKeyGroups(l.Operator, l.Groups).String()))
	}
}
