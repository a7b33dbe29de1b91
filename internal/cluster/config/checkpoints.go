package config

import (
	"fmt"
	"net/url"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/weirstream/weir/statebackend/objstore"
)

// Checkpoints holds a job's checkpoint settings. It mirrors coordinator.Config, which this package
// can't import.
type Checkpoints struct {
	Interval             time.Duration // 0 means only the final checkpoint of a bounded job
	Timeout              time.Duration
	MinPause             time.Duration
	TolerableFailures    int
	Retained             int
	Concurrent           int
	VerificationInterval time.Duration
	VerificationRate     int64 // bytes per second; 0: no limit
	Unaligned            bool  // barriers may overtake records once they are older than AlignmentTimeout
	AlignmentTimeout     time.Duration
	InlineThreshold      int64  // bytes
	AllInline            bool   // storage "jobmanager": InlineThreshold caps each operator's state
	Fallback             string // "auto", "ask" or "always"
	DeleteOnCancellation bool   // otherwise checkpoints are kept
	Dir                  string // absolute path, s3://… or hdfs://…; "" for the cluster's default
	SavepointDir         string // same form as Dir; "" for none
	SavepointInterval    time.Duration
	SavepointRetention   int
}

func (e *Effective) checkpoints() Checkpoints {
	c := Checkpoints{
		Interval:             e.Get(CheckpointInterval),
		Timeout:              e.Get(CheckpointTimeout),
		MinPause:             e.Get(CheckpointMinPause),
		TolerableFailures:    e.Get(CheckpointTolerable),
		Retained:             e.Get(CheckpointRetained),
		Concurrent:           e.Get(CheckpointConcurrent),
		VerificationInterval: e.Get(VerificationInterval),
		VerificationRate:     e.Get(VerificationRate),
		Unaligned:            e.Get(CheckpointUnaligned) == "true" && e.Get(CheckpointMode) == "EXACTLY_ONCE",
		AlignmentTimeout:     e.Get(CheckpointAlignmentTimeout),
		InlineThreshold:      e.Get(CheckpointInline),
		Fallback:             e.Get(CheckpointFallback),
		DeleteOnCancellation: e.Get(CheckpointRetention) == "DELETE_ON_CANCELLATION",
		Dir:                  e.Get(CheckpointDir),
		SavepointDir:         e.Get(SavepointDir),
		SavepointInterval:    e.Get(SavepointInterval),
		SavepointRetention:   e.Get(SavepointRetention),
	}
	if e.Get(CheckpointStorage) == "jobmanager" {
		c.AllInline, c.InlineThreshold = true, e.Get(MaxStateSize)
	}
	return c
}

// parseLocal parses a local folder: an absolute path or file:///….
func parseLocal(s string) (string, error) {
	folder, err := parseFolder(s)
	if err == nil && strings.Contains(folder, "://") {
		return "", fmt.Errorf("is not a folder of this file system")
	}
	return folder, err
}

// parseFolder parses an absolute path, file:///…, or a folder in an object store.
func parseFolder(s string) (string, error) {
	s, err := parseString(s)
	if err != nil || s == "" {
		return "", err
	}
	folder := s
	if scheme, _, ok := strings.Cut(s, ":"); ok && !strings.ContainsAny(scheme, `/\`) {
		u, err := url.Parse(s)
		if err != nil {
			return "", fmt.Errorf("is not a URL")
		}
		switch root, err := objstore.Root(u); {
		case err != nil:
			return "", err
		case root != "":
			return strings.TrimSuffix(root+path.Clean("/"+u.Path), "/"), nil
		case scheme != "file":
			return "", fmt.Errorf("storage %s:// is not built yet", scheme)
		case u.Host != "" && u.Host != "localhost":
			return "", fmt.Errorf("names the host %s: write three slashes, file:///%s%s", u.Host, u.Host, u.Path)
		}
		folder = u.Path
	}
	if !filepath.IsAbs(folder) {
		return "", fmt.Errorf("is not absolute: the processes of a cluster do not share a working folder")
	}
	return filepath.Clean(folder), nil
}

// parseEndpoint parses the URL of a server. Settings are displayed and persisted, so it must have
// no credentials.
func parseEndpoint(s string) (string, error) {
	s, err := parseString(s)
	if err != nil || s == "" {
		return "", err
	}
	u, err := url.Parse(s)
	if err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Host == "" || u.User != nil || strings.ContainsAny(s, "?#") {
		return "", fmt.Errorf("is not https://host/path, without credentials and query")
	}
	return s, nil
}
