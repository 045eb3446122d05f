package doctor

import "testing"

func TestObjectStoreIsTried(t *testing.T) {
	p, url := newTestNode(t), "barnabas.remote.storage.url=file://"+t.TempDir()
	for _, tt := range []struct {
		settings []string
		status   Status
		text     string
	}{
		{[]string{url}, OK, "writes, reads a range, lists and deletes"},
		{[]string{url + "/unmounted"}, Problem, "mount the volume"},
		{[]string{"barnabas.remote.storage.url=gs://bucket"}, Problem, "must be s3://"},
		{[]string{url, "zookeeper.connect=127.0.0.1:1"}, Problem, "cannot have tiered storage"},
	} {
		if r := p.examine(t, healthy(), tt.settings...); !r.find(tt.status, tt.text) {
			t.Errorf("%s: %+v", tt.settings, r.Checks)
		}
	}
}
