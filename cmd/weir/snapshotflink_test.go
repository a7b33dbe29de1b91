package main

import (
	"archive/zip"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestFlinkSnapshots runs describe, state and verify on the samples of package checkpoint, and
// compares their output with a golden file.
func TestFlinkSnapshots(t *testing.T) {
	archive, err := zip.OpenReader("../../internal/snapshot/flink/checkpoint/testdata/samples.zip")
	if err != nil {
		t.Fatal(err)
	}
	defer archive.Close()
	root, err := filepath.EvalSymlinks(t.TempDir())
	if err := errors.Join(err, os.CopyFS(root, archive)); err != nil {
		t.Fatal(err)
	}
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	var all strings.Builder
	run := func(commands ...string) {
		for _, args := range commands {
			c := weirCommand(t, nil, nil, strings.Fields(strings.NewReplacer("ROOT", root, "EXE", exe).Replace(args))...)
			fmt.Fprintf(&all, "$ weir %s\n%s\n", args, strings.ReplaceAll(c.String(), root, "ROOT"))
		}
	}
	run("snapshot describe ROOT/canonical", "snapshot describe ROOT/checkpoint-rocksdb-rescaled/chk-4 -o jsonl",
		"snapshot state ROOT/native-rocksdb accounts --key bob", "snapshot state ROOT/canonical accounts --key bob --state notes -o json",
		"snapshot state ROOT/canonical windows --key ann -o jsonl", "snapshot state ROOT/canonical lists",
		"snapshot state ROOT/canonical secrets --state secret", "snapshot state ROOT/native-heap-compressed secrets",
		"snapshot state ROOT/canonical nope", "snapshot state ROOT/canonical accounts --state note",
		"snapshot verify ROOT/canonical", "snapshot verify ROOT/native-rocksdb -o json", "snapshot verify ROOT/native-heap-compressed",
		"check -s ROOT/canonical EXE")
	files, _ := filepath.Glob(filepath.Join(root, "canonical", "*-*"))
	if err := os.Truncate(files[0], 10); err != nil {
		t.Fatal(err)
	}
	run("snapshot verify ROOT/canonical -o json")
	golden(t, "flinksnapshots.txt", all.String())
}
