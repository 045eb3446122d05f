package records

import (
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func numberLines(t *testing.T, in io.Reader) (string, error) {
	var all strings.Builder
	convert := func(lines Lines) (text []byte) {
		for n, line := range lines.All() {
			text = fmt.Appendf(text, "%d %s", n, line)
		}
		lines.Release()
		return text
	}
	format := LineFormat{End: '\n', MaxBytes: func() int { return 2 << 20 }}
	err := ConvertLines(t.Context(), in, format, func() func(Lines) []byte { return convert }, func(text []byte) error {
		_, err := all.Write(text)
		return err
	})
	return all.String(), err
}

func TestLinesKeepTheirOrderAndNumbers(t *testing.T) {
	var in, want strings.Builder
	for n := 1; n < 5000; n++ {
		line := strings.Repeat("x", n%300+n/4000*4000/n*(1<<20))
		fmt.Fprintln(&in, line)
		fmt.Fprintln(&want, n, line)
	}
	for _, wrap := range []func(io.Reader) io.Reader{iotest.HalfReader, iotest.DataErrReader} {
		if got, err := numberLines(t, wrap(strings.NewReader(in.String()+"last"))); err != nil || got != want.String()+"5000 last" {
			t.Errorf("got %d bytes and %v", len(got), err)
		}
	}
}

func TestLongOrBrokenLineEndsTheStream(t *testing.T) {
	in := strings.NewReader("a\n" + strings.Repeat("x", 20<<20))
	got, err := numberLines(t, in)
	if long, ok := errors.AsType[*LongLineError](err); !ok || long.Line != 2 || got != "1 a\n" || in.Len() < 17<<20 {
		t.Errorf("got %.50q and %v, with %d bytes unread", got, err, in.Len())
	}
	if got, err := numberLines(t, io.MultiReader(strings.NewReader("a\nb"), iotest.ErrReader(io.ErrClosedPipe))); got != "1 a\n" || err != io.ErrClosedPipe {
		t.Errorf("got %q and %v", got, err)
	}
}

func TestParserKnowsEachFieldOfALine(t *testing.T) {
	p := NewLineParser()
	for kind, fields := range map[reflect.Type][]lineField{reflect.TypeFor[JSON](): p.lineFields, reflect.TypeFor[HeaderJSON](): p.headerFields} {
		for _, f := range reflect.VisibleFields(kind) {
			if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); findField(fields, []byte(name), 0) < 0 {
				t.Errorf("%s is unknown", name)
			}
		}
	}
}

func TestParseLine(t *testing.T) {
	p := NewLineParser()
	var got kgo.Record
	j, err := p.Parse([]byte(` {"Value":"a\"é","k\u0065y":"","timestamp":1.5e3,"partition":null,"valueJson":"`+"\xff"+`",`+
		`"headers":[{"key":"h","value":null},{"value":"/w==","encoding":"base64"}]} `), &got)
	want := kgo.Record{Key: []byte{}, Value: []byte(`a"é`), Timestamp: time.UnixMilli(1500), Headers: []kgo.RecordHeader{{Key: "h"}, {Value: []byte{0xff}}}}
	if err != nil || !reflect.DeepEqual(got, want) || j.Partition != nil || string(j.ValueJSON) != "\"\xff\"" {
		t.Errorf("got %+v, %+v and %v", got, j, err)
	}
	for line, want := range map[string]string{
		``: "not a JSON object", `[]`: "not a JSON object", `{"key":"a"`: "ends within", `{} {}`: "something after", `{"kee":1}`: `unknown field "kee"`,
		`{"key":"a","KEY":"b"}`: "key twice", "{\"key\":\"B\xe4r\"}": "not UTF-8", `{"value":"\ud800"}`: "not UTF-8", `{"value":{}}`: "must be a string",
		`{"partition":2147483648}`: "too large", `{"offset":"1"}`: "not an integer", `{"headers":{}}`: "must be a list", `{"headers":[1]}`: "not a JSON object",
		`{1:2}`: "name", `{"key":"a",}`: "invalid character", `{"value":"a","valueChecksum":"00000000"}`: "checksum",
	} {
		if _, err := p.Parse([]byte(line), &kgo.Record{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", line, err)
		}
	}
}
