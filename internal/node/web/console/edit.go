package console

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/internal/client/replay"
	"github.com/barnabas-broker/barnabas/internal/schema/serde"
)

// maxEditedBytes keeps the form for a record below the limit of a request.
const maxEditedBytes = 256 << 10

// editForm has a record as text. A field whose text has not changed keeps its bytes.
type editForm struct {
	Key, Value editedPart
	Headers    string
	IsNull     bool   // the value
	Result     string // the whole value after an edit, for the preview
}

// editedPart is a key or a value.
type editedPart struct {
	Text string
	Form string // "text", "JSON", "base64", or the type of its schema

	part  serde.Part
	codec *serde.Codec
}

func (d *decoder) newEditForm(r *kgo.Record) *editForm {
	f := &editForm{Key: d.newEditedPart(serde.KeyOf(r)), Value: d.newEditedPart(serde.ValueOf(r)), Headers: formatHeaders(r.Headers), IsNull: r.Value == nil}
	// An edited value returns to one line. A key is not indented, because other white space would make it another key.
	if f.Value.Form == "text" && isStructured(r.Value) && !bytes.ContainsRune(r.Value, '\n') {
		f.Value.Form, f.Value.Text = "JSON", string(indentJSON(r.Value, maxEditedBytes))
	}
	return f
}

// Rows returns the height of the field.
func (p *editedPart) Rows() int { return min(strings.Count(p.Text, "\n")+1+len(p.Text)/200, 30) }

// newEditedPart keeps the wrappers of unions, without which an edit could move another field to another branch.
func (d *decoder) newEditedPart(part serde.Part) editedPart {
	if text, codec, err := d.decode(part, maxEditedBytes, (*serde.Codec).Decode); err == nil && utf8.Valid(text) {
		return editedPart{Text: escapeInvisible(string(indentJSON(text, maxEditedBytes))), Form: schemaNames[codec.Type] + " as JSON", part: part, codec: codec}
	}
	if !part.HasSchema() && records.IsText(part.Data) && !bytes.ContainsRune(part.Data, '\r') { // a browser changes line ends
		return editedPart{Text: string(part.Data), Form: "text", part: part}
	}
	return editedPart{Text: base64.StdEncoding.EncodeToString(part.Data), Form: "base64", part: part}
}

// take puts the submitted text into the form, and returns its bytes.
func (p *editedPart) take(text string) ([]byte, error) {
	isEdited := text != p.Text
	p.Text = text
	switch {
	case !isEdited:
		return p.part.Data, nil
	case p.codec != nil:
		return replay.Edit(p.codec, p.part, []byte(text))
	case p.Form == "base64":
		return base64.StdEncoding.DecodeString(text)
	case p.Form == "text" && isStructured(p.part.Data):
		return []byte(text), checkJSON(text)
	case p.Form == "JSON":
		var compact bytes.Buffer
		if err := checkJSON(text); err != nil {
			return []byte(text), err
		}
		err := json.Compact(&compact, []byte(text))
		return compact.Bytes(), err
	}
	return []byte(text), nil
}

// checkJSON rejects an edit that has broken JSON. The consumers of the topic would fail at such a record.
func checkJSON(text string) error {
	if err := json.Unmarshal([]byte(text), new(json.RawMessage)); err != nil {
		return fmt.Errorf("it is no longer valid JSON: %w", err)
	}
	return nil
}

// apply changes the form and the record to what has been submitted.
func (f *editForm) apply(submitted url.Values, r *kgo.Record) error {
	var keyErr, valueErr, headersErr error
	f.Headers, f.IsNull = normalizeLineEnds(submitted.Get("headers")), submitted.Has("null")
	r.Key, keyErr = f.Key.take(normalizeLineEnds(submitted.Get("key")))
	r.Value, valueErr = f.Value.take(normalizeLineEnds(submitted.Get("value")))
	r.Headers, headersErr = parseHeaders(f.Headers)
	if f.IsNull {
		r.Value, valueErr = nil, nil
	} else if r.Value == nil {
		r.Value = []byte{}
	}
	switch {
	case keyErr != nil:
		return inputError("cannot use the key: " + keyErr.Error())
	case valueErr != nil:
		return inputError("cannot use the value: " + valueErr.Error())
	}
	return headersErr
}

// formatHeaders writes a line NAME=VALUE for each header, or NAME if its value is null. What is not plain text is in Go's quotes.
func formatHeaders(headers []kgo.RecordHeader) string {
	var b strings.Builder
	write := func(text string, needsQuotes bool) {
		if quoted := strconv.Quote(text); needsQuotes || len(quoted) != len(text)+2 || text != strings.TrimSpace(text) {
			text = quoted
		}
		b.WriteString(text)
	}
	for _, h := range headers {
		write(h.Key, h.Key == "" || strings.Contains(h.Key, "="))
		if h.Value != nil {
			b.WriteByte('=')
			write(string(h.Value), false)
		}
		b.WriteByte('\n')
	}
	return b.String()
}

// parseHeaders is the reverse of formatHeaders.
func parseHeaders(text string) (headers []kgo.RecordHeader, _ error) {
	unquote := func(text string) (string, error) {
		if strings.HasPrefix(text, `"`) {
			return strconv.Unquote(text)
		}
		return text, nil
	}
	for _, line := range formLines(text) {
		quoted := ""
		if line[0] == '"' {
			quoted, _ = strconv.QuotedPrefix(line)
		}
		name, value, hasValue := strings.Cut(line[len(quoted):], "=")
		name, err1 := unquote(quoted + name)
		value, err2 := unquote(value)
		if err1 != nil || err2 != nil {
			return nil, inputError(fmt.Sprintf("the header %.100s has wrong quotes", line))
		}
		h := kgo.RecordHeader{Key: name}
		if hasValue {
			h.Value = []byte(value)
		}
		headers = append(headers, h)
	}
	return headers, nil
}
