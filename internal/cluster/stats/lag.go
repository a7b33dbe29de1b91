package stats

import "time"

// ReadUntil is the gauge in which a source has the time, in ms since 1970, up to which it has emitted
// the commits of its server. It is 0 in a subtask that does not read the log.
const ReadUntil = "weir.read-until"

// SourceLag returns how far a value of ReadUntil is behind now, and false if it has no time. The lag
// is never negative, although the server's clock may be ahead.
func SourceLag(readUntil float64, now time.Time) (time.Duration, bool) {
	return max(0, now.Sub(time.UnixMilli(int64(readUntil)))), readUntil > 0
}
