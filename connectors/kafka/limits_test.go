package kafka

import (
	"testing"
	"time"
)

// TestLimitsOfTimestamps covers the settings of all versions of brokers.
func TestLimitsOfTimestamps(t *testing.T) {
	const (
		after, before, difference = "message.timestamp.after.max.ms", "message.timestamp.before.max.ms", "message.timestamp.difference.max.ms"
		hour, none                = "3600000", "9223372036854775807"
		year                      = 365 * 24 * time.Hour
	)
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, x := range []struct {
		settings map[string]string
		from     time.Duration
		want     bool
	}{
		{map[string]string{after: hour, before: none}, time.Hour, true},
		{map[string]string{after: hour, before: none}, time.Hour + time.Millisecond, false},
		{map[string]string{after: hour, before: none}, -50 * year, true},
		{map[string]string{after: none, before: hour}, 200 * year, true},
		{map[string]string{after: none, before: hour}, -58 * time.Minute, true},
		{map[string]string{after: none, before: hour}, -time.Hour, false},
		{map[string]string{after: hour, "message.timestamp.type": "LogAppendTime"}, year, true},
		{map[string]string{difference: hour}, 2 * time.Hour, false},
		{map[string]string{difference: hour, after: none}, 2 * time.Hour, false},
		{map[string]string{"max.message.bytes": "1000"}, year, true},
	} {
		if got := parseLimits(x.settings).accepts(now.Add(x.from), now); got != x.want {
			t.Errorf("%v: a timestamp %v from now is accepted: %v", x.settings, x.from, got)
		}
	}
}
