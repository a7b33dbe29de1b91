// Command image builds Weir's container image without a container engine. `make image` runs it:
//
//	image -name NAME -o FILE WEIR [JOB...]
//
// WEIR and the JOBs are static Linux programs of one architecture. The same programs give the same bytes.
//
// It is a module of its own, so that job programs do not depend on its libraries. image.go says what is in the
// image, and archive.go how it is written.
package main

import (
	"flag"
	"fmt"
	"os"

	"github.com/google/go-containerregistry/pkg/name"
)

func main() {
	tag := flag.String("name", "weir", "`name` of the image; without a registry it begins with localhost/")
	out := flag.String("o", "", "`file` to write")
	flag.Parse()
	if *out == "" || flag.NArg() == 0 {
		fmt.Fprintln(os.Stderr, "usage: image -name NAME -o FILE WEIR [JOB...]")
		os.Exit(2)
	}
	if err := run(*tag, *out, flag.Arg(0), flag.Args()[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}

func run(given, out, weir string, jobs []string) error {
	tag, err := name.NewTag(given, name.WithDefaultRegistry("localhost"))
	if err != nil {
		return fmt.Errorf("%q is not the name of an image, such as example.com/shop/orders:7: %w", given, err)
	}
	img, err := build(weir, jobs)
	if err != nil {
		return err
	}
	b, err := archive(img, tag)
	if err != nil {
		return fmt.Errorf("pack the image: %w", err)
	}
	if err := os.WriteFile(out, b, 0o644); err != nil {
		return err
	}
	fmt.Printf("%s: %s, %.1f MB\n", out, tag.Name(), float64(len(b))/1e6)
	return nil
}
