// Package config defines every setting of Weir: its name, type, default, scope and one line of
// documentation. A setting has the name of Flink 2 if it has the same meaning. `weir config` prints
// the registry.
//
// Values come from several layers. For a process, in order of precedence: flags, environment
// (WEIR_…), file, default. Resolve combines them and records the origin of each value. ResolveJob
// does so for a job: settings fixed by the program, -D and -p, the program's own defaults, the
// cluster's configuration, default.
//
// Unknown keys, invalid values and settings of the JVM are errors that say what to type instead.
// The only package-level state is the registry, which is complete when the program starts and does
// not change. There are no goroutines. Only File and ProcessMemory read anything outside the
// process.
//
// Read keys.go, then resolve.go. The types of values are in values.go.
package config
