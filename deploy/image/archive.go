package main

import (
	"archive/tar"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"path"
	"slices"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

// tree has files by path. The path of a folder ends with a slash.
type tree map[string]file

type file struct {
	content []byte
	mode    int64 // 0: 0644
	owner   int
}

// tar returns the files and the folders above them, sorted and without times.
func (t tree) tar() ([]byte, error) {
	all := tree{}
	for name := range t {
		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
			all[dir+"/"] = file{mode: 0o755}
		}
	}
	maps.Copy(all, t)
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		f := all[name]
		if err := w.WriteHeader(&tar.Header{Name: name, Mode: cmp.Or(f.mode, 0o644), Uid: f.owner, Size: int64(len(f.content))}); err != nil {
			return nil, err
		}
		if _, err := w.Write(f.content); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return b.Bytes(), err
}

// archive returns the image as a tar file in the OCI image layout, with the manifest.json that `docker load` reads.
func archive(img v1.Image, tag name.Tag) ([]byte, error) {
	t := tree{"oci-layout": {content: []byte(`{"imageLayoutVersion":"1.0.0"}`)}}
	var failed error
	checked := func(b []byte, err error) file {
		failed = errors.Join(failed, err)
		return file{content: b}
	}
	blob := func(b []byte, err error) string {
		sum, _, herr := v1.SHA256(bytes.NewReader(b))
		name := "blobs/sha256/" + sum.Hex
		t[name] = checked(b, errors.Join(err, herr))
		return name
	}
	blob(img.RawManifest())
	docker := tarball.Descriptor{Config: blob(img.RawConfigFile()), RepoTags: []string{tag.Name()}}
	layers, err := img.Layers()
	if err != nil {
		return nil, err
	}
	for _, l := range layers {
		r, err := l.Compressed()
		if err != nil {
			return nil, err
		}
		docker.Layers = append(docker.Layers, blob(io.ReadAll(r)))
		r.Close()
	}
	config, err := img.ConfigFile()
	if err != nil {
		return nil, err
	}
	index := mutate.AppendManifests(empty.Index, mutate.IndexAddendum{Add: img, Descriptor: v1.Descriptor{
		Platform:    config.Platform(),
		Annotations: map[string]string{"io.containerd.image.name": tag.Name(), "org.opencontainers.image.ref.name": tag.TagStr()},
	}})
	t["index.json"] = checked(index.RawManifest())
	t["manifest.json"] = checked(json.Marshal(tarball.Manifest{docker}))
	if failed != nil {
		return nil, failed
	}
	return t.tar()
}
