package main

import (
	"fmt"
	"strings"

	"github.com/knadh/koanf/parsers/yaml"
	"github.com/spf13/cobra"

	"github.com/weirstream/weir/internal/cluster/config"
)

func (c *cli) configCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "config", Short: "Explain settings and check configuration files"}
	cmd.Args = func(cmd *cobra.Command, args []string) error { return unknownCommand(cmd, args) }
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
	cmd.AddCommand(
		&cobra.Command{
			Use: "explain KEY", Short: "Explain a setting", Args: exactArgs("KEY"),
			ValidArgsFunction: func(_ *cobra.Command, _ []string,
				typed string) (keys []cobra.Completion, _ cobra.ShellCompDirective) {
				for _, o := range config.Options() {
					if strings.HasPrefix(o.Key, typed) {
						keys = append(keys, cobra.CompletionWithDesc(o.Key, o.Doc))
					}
				}
				return keys, cobra.ShellCompDirectiveNoFileComp
			},
			RunE: func(_ *cobra.Command, args []string) error {
				text, err := config.Explain(args[0])
				if err != nil {
					return failure(exitUsage, "UNKNOWN_SETTING", err.Error())
				}
				fmt.Fprint(c.stdout, text)
				return nil
			},
		},
		&cobra.Command{
			Use: "list", Short: "List all settings; with -o wide also their meanings", Args: exactArgs(),
			RunE: func(*cobra.Command, []string) error {
				c.printSettings()
				return nil
			},
		},
		&cobra.Command{
			Use: "lint FILE", Short: "Check a configuration file", Args: exactArgs("FILE"),
			RunE: func(_ *cobra.Command, args []string) error {
				layer, err := config.File(args[0], yaml.Parser().Unmarshal)
				if err != nil {
					return settingError(err)
				}
				e, err := config.ResolveCluster(layer)
				if err != nil {
					return settingError(err)
				}
				for _, n := range e.Notices {
					c.say("notice: " + n)
				}
				return nil
			},
		})
	return cmd
}

func (c *cli) printSettings() {
	rows := [][]string{{"KEY", "TYPE", "DEFAULT", "SCOPE", "MEANING"}}
	for _, o := range config.Options() {
		rows = append(rows, []string{o.Key, o.Type, orDash(o.Default), o.Scope.String(), o.Doc})
	}
	if c.output != "wide" {
		for i, row := range rows {
			rows[i] = row[:len(row)-1]
		}
	}
	c.printTable(rows)
}
