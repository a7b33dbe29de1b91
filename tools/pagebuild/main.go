// Command pagebuild builds the web page of the JobManager from jobmanager/rest/page: it writes the types of the REST API for
// TypeScript (src/api.ts, from jobmanager/rest/openapi.json), and bundles and compresses the page (dist/). It needs no Node.
//
// Paths are below -root; output goes below -out (default: -root).
package main

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"

	"github.com/evanw/esbuild/pkg/api"
)

const page = "jobmanager/rest/page"

func main() {
	root := flag.String("root", ".", "folder that holds "+page)
	out := flag.String("out", "", "folder to write below (default: -root)")
	flag.Parse()
	if err := run(*root, cmp.Or(*out, *root)); err != nil {
		fmt.Fprintf(os.Stderr, "pagebuild: %v\n", err)
		os.Exit(1)
	}
}

func run(root, out string) error {
	root, err := filepath.Abs(root)
	if err != nil {
		return err
	}
	description, err := os.ReadFile(filepath.Join(root, "jobmanager/rest/openapi.json"))
	if err != nil {
		return err
	}
	types, err := typesOf(description)
	if err != nil {
		return err
	}
	if err := write(filepath.Join(out, page, "src/api.ts"), types); err != nil {
		return err
	}
	files, err := bundle(filepath.Join(root, page))
	if err != nil {
		return err
	}
	for name, content := range files {
		small, err := compress(content)
		if err != nil {
			return err
		}
		if err := write(filepath.Join(out, page, "dist", name+".gz"), small); err != nil {
			return err
		}
	}
	return nil
}

func write(path string, content []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, content, 0o644)
}

// bundle returns the files of the page by name.
func bundle(dir string) (map[string][]byte, error) {
	library := func(path string) string { return filepath.Join(dir, "libraries", path) }
	r := api.Build(api.BuildOptions{
		EntryPointsAdvanced: []api.EntryPoint{
			{InputPath: "src/main.tsx", OutputPath: "page"},
			{InputPath: "src/layout.ts", OutputPath: "layout"},
			{InputPath: "src/probe.ts", OutputPath: "probe"},
		},
		AbsWorkingDir:    dir,
		Outdir:           "dist",
		Bundle:           true,
		MinifyWhitespace: true, MinifyIdentifiers: true, MinifySyntax: true,
		Charset:         api.CharsetUTF8,
		Target:          api.ES2022,
		Format:          api.FormatESModule,
		JSX:             api.JSXAutomatic,
		JSXImportSource: "preact",
		LegalComments:   api.LegalCommentsNone, // the licences are in libraries/
		TsconfigRaw:     `{}`,
		Alias: map[string]string{
			"preact": library("preact/preact.mjs"), "preact/hooks": library("preact/hooks.mjs"), "preact/jsx-runtime": library("preact/jsxRuntime.mjs"),
			"uplot": library("uplot/uPlot.esm.js"), "dagre": library("dagre/dagre.esm.js"),
		},
	})
	var all error
	for _, m := range append(r.Errors, r.Warnings...) {
		at := ""
		if l := m.Location; l != nil {
			at = fmt.Sprintf("%s:%d:%d: ", l.File, l.Line, l.Column+1)
		}
		all = errors.Join(all, errors.New(at+m.Text))
	}
	if all != nil {
		return nil, all
	}
	html, err := os.ReadFile(filepath.Join(dir, "src/page.html"))
	if err != nil {
		return nil, err
	}
	files := map[string][]byte{"page.html": html}
	for _, f := range r.OutputFiles {
		files[filepath.Base(f.Path)] = f.Contents
	}
	return files, nil
}

func compress(b []byte) ([]byte, error) {
	var out bytes.Buffer
	w, err := gzip.NewWriterLevel(&out, gzip.BestCompression)
	if err != nil {
		return nil, err
	}
	if _, err := w.Write(b); err != nil {
		return nil, err
	}
	err = w.Close()
	return out.Bytes(), err
}
