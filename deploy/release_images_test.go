//go:build peers

package deploy_test

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"path/filepath"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

func (r *release) tags() []string { return []string{r.version, r.version + "-shell"} }

func (r *release) image(t *testing.T, p target, tag string) v1.Image {
	t.Helper()
	return imageWithTag(t, r.file(t, "barnabas-image-"+p.arch+".tar"), tag)
}

// testImages runs both tags for amd64 as containers. runc cannot run those for arm64, so QEMU starts their programs.
func (r *release) testImages(t *testing.T, p target) {
	for _, tag := range r.tags() {
		image, root := r.image(t, p, tag), t.TempDir()
		if config, err := image.ConfigFile(); err != nil || config.OS != p.system || config.Architecture != p.arch {
			t.Fatalf("%s is not for %s: %+v, %v", tag, p, config, err)
		}
		unpack(t, image, root)
		program := filepath.Join(root, "usr/bin/barnabas")
		r.checkSameProgram(t, p, program)
		if p.arch == "amd64" {
			checkImageServes(t, image)
		} else {
			r.checkServes(t, p.command(program))
		}
		if tag != r.version {
			shell := append(p.command(filepath.Join(root, "bin/bash")), "-c", "echo $((1 + 2))")
			if got := run(t, shell[0], shell[1:]...); got != "3\n" {
				t.Errorf("the shell of %s prints %q", tag, got)
			}
		}
	}
}

// testImageLayout reads the OCI layout that is pushed to a registry. It must have the same images as the archives, which were run.
func (r *release) testImageLayout(t *testing.T) {
	decode := func(content []byte, into any) {
		if err := json.Unmarshal(content, into); err != nil {
			t.Fatal(err)
		}
	}
	blob := func(d v1.Descriptor) []byte {
		content := read(t, r.file(t, "barnabas-image/blobs/sha256/"+d.Digest.Hex))
		if fmt.Sprintf("%x", sha256.Sum256(content)) != d.Digest.Hex {
			t.Errorf("the blob %s has another checksum", d.Digest)
		}
		return content
	}
	r.file(t, "barnabas-image/oci-layout")
	var tags v1.IndexManifest
	decode(read(t, r.file(t, "barnabas-image/index.json")), &tags)
	if len(tags.Manifests) != len(r.tags()) {
		t.Fatalf("the layout has %d tags", len(tags.Manifests))
	}
	for i, tag := range r.tags() {
		if got := tags.Manifests[i].Annotations["org.opencontainers.image.ref.name"]; got != tag {
			t.Errorf("the layout has the tag %q, want %s", got, tag)
		}
		var platforms v1.IndexManifest
		decode(blob(tags.Manifests[i]), &platforms)
		if len(platforms.Manifests) != len(linuxTargets) {
			t.Fatalf("%s has %d platforms", tag, len(platforms.Manifests))
		}
		for j, p := range linuxTargets {
			var manifest v1.Manifest
			decode(blob(platforms.Manifests[j]), &manifest)
			for _, part := range append(manifest.Layers, manifest.Config) {
				blob(part)
			}
			// The configuration has the checksums of the layers.
			want, err := r.image(t, p, tag).ConfigName()
			if err != nil || manifest.Config.Digest != want || platforms.Manifests[j].Platform.Architecture != p.arch {
				t.Errorf("%s for %s is not the image of the archive: %v", tag, p, err)
			}
		}
	}
}
