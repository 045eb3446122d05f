package log

import (
	"bytes"
	"errors"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/fuzzcost"
)

func TestMetaPropertiesErrors(t *testing.T) {
	for _, tt := range []struct{ file, want string }{
		{"", ""}, {"version=0\n", ""}, {"broker.id=5", ""}, {"version = 1\nnode.id : 3\ncluster.id   x", ""},
		{"version=1\nnode.id=1\n", "cluster.id is missing"},
		{"version=1\ncluster.id=x\n", "node.id is missing"},
		{"version=2\n", `version "2" is unknown`},
		{"version=0\nbroker.id=one\n", `broker.id "one" is not a number`},
		{"version=0\ndirectory.id=one\n", "directory.id"},
		{"cluster.id=\\u12", "escape"},
	} {
		_, err := ParseMetaProperties([]byte(tt.file))
		if (err == nil) != (tt.want == "") || (err != nil && (!strings.Contains(err.Error(), tt.want) || !errors.Is(err, ErrMetaProperties))) {
			t.Errorf("%q: %v, want %q", tt.file, err, tt.want)
		}
	}
}

func TestJavaProperties(t *testing.T) {
	got, err := parseJavaProperties([]byte("# c\n! c\\\n  a = b c \nk\\ e\\:y=v\\\n   w\\\\\n\nempty\nu=\\u00e9\\t\nx:y=z\r\nl=1\rm=2\ntwice=1\ntwice=2\nend\\"))
	want := map[string]string{"a": "b c ", "k e:y": "vw\\", "empty": "", "u": "é\t", "x": "y=z", "l": "1", "m": "2", "twice": "2", "end": ""}
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("%q, %v", got, err)
	}
}

func FuzzMetaProperties(f *testing.F) {
	f.Add([]byte("#\n#Mon Nov 23 04:07:46 UTC 2026\nnode.id=7\ndirectory.id=JTGg2i9kTU-RxKQ0x8E6Gw\nversion=1\ncluster.id=\\ odd\\: x\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		defer fuzzcost.Bound(t, len(b), 64)()
		p, err := ParseMetaProperties(b)
		if err != nil || p.NodeID < 0 || p.NodeID == 0 || strings.ContainsRune(p.ClusterID, '\uFFFD') || !isUTF8(p.ClusterID) {
			return
		}
		again, err := ParseMetaProperties(AppendMetaProperties(nil, p, time.Unix(0, 0).UTC()))
		if err != nil || again != p {
			t.Fatalf("%+v came back as %+v, %v", p, again, err)
		}
	})
}

func isUTF8(s string) bool { return bytes.Equal([]byte(s), bytes.ToValidUTF8([]byte(s), nil)) }
