// Package metrics exposes the values of package stats as named metrics, under both Weir's names and
// the equivalent names of Apache Flink. One set of tables, starting in table.go, defines /metrics
// and the metric routes of the REST API, and generates docs/reference/metrics.md.
//
// Weir's names follow the conventions of Prometheus: seconds, bytes, and _total for counters. The
// subtasks of an operator are aggregated into one series, unless the request asks for each subtask.
// Flink's names, labels and value types match its Prometheus reporter and its REST API.
//
// Only JobManagers and TaskManagers link this package. All metrics are computed on request.
//
// Read table.go, then weir.go and flink.go; ids.go is for the REST API, and serve.go for HTTP.
//
// This package is not for import.
package metrics
