package config

import (
	"fmt"
	"log/slog"
	"strings"
)

// ParseLogLevel parses the value of an environment variable as a log level. For an invalid value,
// the error suggests the nearest level.
func ParseLogLevel(variable, value string) (slog.Level, error) {
	var l slog.Level
	if err := l.UnmarshalText([]byte(value)); err == nil {
		return l, nil
	}
	levels := []string{"debug", "info", "warn", "error"}
	hint := "one of " + strings.Join(levels, ", ") + " is possible"
	if near := Nearest(strings.ToLower(value), levels); near != "" {
		hint = "did you mean " + variable + "=" + near + "?"
	}
	return 0, fmt.Errorf("%s=%s is not a log level; %s", variable, value, hint)
}
